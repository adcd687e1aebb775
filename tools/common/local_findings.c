#include "tools/common/local_findings.h"

#include "tools/common/container_layer.h"
#include "tools/common/exam.h"
#include "tools/common/local_files.h"
#include "tools/common/plain_files.h"
#include "tools/common/shell_word.h"
#include "tools/common/sync_status.h"

/* --files refuses the root, and a directory within another. */
static bool needs_own_flag(const char *path, const struct local_directory *list, unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        if (local_files_is_covered(list[i].path, path)) {
            return false;
        }
    }
    return !is(path, "/");
}

static void check_local_directories(struct exam *x, const struct local_directory *list, unsigned n)
{
    sqlite3_str *names = sqlite3_str_new(NULL), *words = sqlite3_str_new(NULL), *flags = sqlite3_str_new(NULL);

    for (unsigned i = 0; i < n; i++) {
        sqlite3_str_appendf(names, "%s%s (such as %s)", i != 0 ? ", " : "", list[i].path,
            list[i].example + strnlen(list[i].example, strlen(list[i].path) + 1));
        sqlite3_str_appendf(words, " %z", shell_word(list[i].path));
        if (needs_own_flag(list[i].path, list, n)) {
            sqlite3_str_appendf(flags, " --files %z", shell_word(list[i].path));
        }
    }
    if (n != 0) {
        findings_add(x->out,
            (struct finding){FINDING_ADVICE, CHECK_LOCAL_FILES, 0,
                say("The program writes files that are not replicated, in %s", sqlite3_str_value(names)),
                say("After a failover, the next copy will not find them. If it needs them, add%s to `dust run "
                    "--lock` on every member, in place of any directory below. Then rehearse with `dust transfer "
                    "--lock`. To see what is there:",
                    sqlite3_str_length(flags) != 0 ? sqlite3_str_value(flags) : " --files DIR"),
                say("ls -lt%s", sqlite3_str_value(words))});
    }
    sqlite3_free(sqlite3_str_finish(names));
    sqlite3_free(sqlite3_str_finish(words));
    sqlite3_free(sqlite3_str_finish(flags));
}

static void check_local_databases(struct exam *x, const struct local_files *files, bool has_data)
{
    sqlite3_str *names = sqlite3_str_new(NULL);

    for (unsigned i = 0; i < files->n_databases; i++) {
        sqlite3_str_appendf(names, "%s%s", i != 0 ? ", " : "", files->databases[i]);
    }
    if (files->n_databases != 0) {
        findings_add(x->out,
            (struct finding){has_data ? FINDING_ADVICE : FINDING_WARNING, CHECK_LOCAL_DATABASES, 0,
                say("%s program writes SQLite databases that --db does not match: %s",
                    has_data ? "The" : "The cluster has no data, but the", sqlite3_str_value(names)),
                say("They are not replicated, so a failover loses them. Change --db (DUST_DB) to match %s, and in a "
                    "container mount the volume there. To see what is replicated:",
                    has_data ? "those that are more than a cache or a copy" : "them"),
                say("dust databases %s", x->db)});
    }
    sqlite3_free(sqlite3_str_finish(names));
}

static void add_plain_file(void *out, struct plain_file file)
{
    findings_add(out, (struct finding){FINDING_CRITICAL, CHECK_PLAIN_DATABASE, 0, say(PLAIN_FILE_PROBLEM, file.path),
                          say(PLAIN_FILE_CAUSE ". %s", plain_files_remedy(file.path)), say("%s", file.command)});
}

/* It is only advice, because tests run in such containers too. */
static void check_volume(struct exam *x, const char *first)
{
    char directory[REAL_PATH_SIZE];

    if (container_layer_has(first, directory)) {
        findings_add(x->out, (struct finding){FINDING_ADVICE, CHECK_NO_VOLUME, 0, say(LAYER_PROBLEM, directory),
                                 say(LAYER_REMEDY ", on one member at a time. To see its file system:", directory),
                                 say("df %z", shell_word(directory))});
    }
}

void findings_of_local_files(const char *path, const char *first, bool has_data, struct findings *out)
{
    struct exam x = {.out = out, .db = shell_word(path)};
    struct local_files files;
    struct sync_summary replicated = sync_status_sum(first);

    local_files_list(first, replicated.directories, &files);
    plain_files_visit(first, add_plain_file, out);
    check_volume(&x, first);
    check_local_databases(&x, &files, has_data);
    check_local_directories(&x, files.directories, files.n_directories);
    sqlite3_free(x.db);
}
