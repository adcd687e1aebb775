#include "tools/dust/doctor/findings/local_findings.h"

#include <stdio.h>
#include <string.h>
#include <sys/file.h>

#include "raft/identity/database_name.h"
#include "raft/identity/matches.h"
#include "raft/identity/root.h"
#include "raft/identity/start_file.h"
#include "raft/identity/start_record.h"
#include "tools/dust/common/container_layer.h"
#include "tools/dust/common/dropped_copies.h"
#include "tools/dust/common/importable.h"
#include "tools/dust/common/local_files.h"
#include "tools/dust/common/open_files.h"
#include "tools/dust/common/processes.h"
#include "tools/dust/common/shell_word.h"
#include "tools/dust/common/sync_status.h"
#include "tools/dust/doctor/findings/certificate_note.h"
#include "tools/dust/doctor/findings/exam.h"
#include "tools/dust/doctor/findings/refusal_texts.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/placeholder.h"
#include "vfs/paths/refusals.h"
#include "vfs/util/clock.h"
#include "vfs/util/disk_room.h"
#include "vfs/util/fd.h"
#include "vfs/util/file_tests.h"

#define FULL_BYTES 65536U
#define DROPPED_SEVERAL 3 /* docs/doctor.md lists it */
#define DROPPED_SEARCH_MS 1000U
#define PLAIN_FILES_MAX 10U

/* Decides whether a directory gets a --files in the advice. That flag refuses the root, and a directory within
 * another. */
static bool needs_own_flag(const char *path, const struct local_directory *list, unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        if (local_files_is_covered(list[i].path, path)) {
            return false;
        }
    }
    return !is(path, "/");
}

/* Reports the directories in which the program writes files that are not replicated, with the flags that would cover
 * them. */
static void check_local_directories(struct exam *x, const char *first, const struct local_directory *list, unsigned n)
{
    sqlite3_str *names = sqlite3_str_new(NULL), *words = sqlite3_str_new(NULL), *flags = sqlite3_str_new(NULL);

    for (unsigned i = 0; i < n; i++) {
        sqlite3_str_appendf(names, "%s%s (such as %s)", i != 0 ? ", " : "", list[i].path,
            list[i].example + strnlen(list[i].example, strlen(list[i].path) + 1));
        sqlite3_str_appendf(words, " %z", shell_word(list[i].path));
        bool contains_data = local_files_has_data_flag(first) && local_files_is_covered(list[i].path, first);
        if (!contains_data && needs_own_flag(list[i].path, list, n)) {
            sqlite3_str_appendf(flags, " --files %z", shell_word(list[i].path));
        }
    }
    if (n != 0) {
        findings_add(
            x->out, (struct finding){FINDING_ADVICE, CHECK_LOCAL_FILES, 0,
                        say("The program writes files that are not replicated, in %s", sqlite3_str_value(names)),
                        say("After a failover, the next copy will not find them. If it needs them, add%s to `dust run` "
                            "on every member, in place of any directory below. That copies everything there to all "
                            "members and archives, also any keys. Then run `dust rehearse`. To see what is there:",
                            sqlite3_str_length(flags) != 0 ? sqlite3_str_value(flags) : " --files DIR"),
                        say("ls -lt%s", sqlite3_str_value(words))});
    }
    sqlite3_free(sqlite3_str_finish(names));
    sqlite3_free(sqlite3_str_finish(words));
    sqlite3_free(sqlite3_str_finish(flags));
}

/* Reports SQLite databases that are not replicated. `names` is NULL if there are none, and is freed. */
static void add_local_databases(struct exam *x, const struct local_member *m, enum finding_level level, char *names)
{
    static const char data_remedy[] = "A failover loses them. If the program needs one, run `dust pause`, move it and "
                                      "any -wal file below the directory of "
                                      "--data, put a symbolic link at its old path on every machine, and run `dust "
                                      "resume`. If it is only a cache, name it "
                                      "in --files-exclude. To see what is replicated:";
    static const char pattern_remedy[] =
        "A failover loses them, or their last commits if --files copies them. Use `dust run --data DIR` in place of "
        "--db and "
        "--files. Or change --db (DUST_DB) to match them. In a container, mount the volume there. To keep a cache on "
        "this machine, name it in --files-exclude, or put it in a directory `cache` outside --files. To see "
        "what is replicated:";
    bool has_data_flag = local_files_has_data_flag(m->first);

    if (names == NULL) {
        return;
    }
    findings_add(x->out,
        (struct finding){level, CHECK_LOCAL_DATABASES, 0,
            say("%s program %s SQLite databases %s: %z", m->has_data ? "The" : "The cluster has no data, but the",
                level == FINDING_ADVICE ? "uses" : "writes",
                has_data_flag ? "outside the directory of --data" : "that --db does not match", names),
            say("%s", has_data_flag ? data_remedy : pattern_remedy), say("dust databases %s", x->db)});
}

/* Reports the program's unreplicated databases: with a warning for those that seem to hold its data, and with advice
 * for the others. */
static void check_local_databases(
    struct exam *x, const struct local_member *m, const struct local_files *files, const char *covered)
{
    char *at_risk = NULL, *others = NULL;

    for (unsigned i = 0; i < files->n_databases; i++) {
        const char *path = files->databases[i];
        bool is_at_risk =
            i < files->n_live && (!m->has_data || local_files_is_in_use_for_data(m->first, covered, path));
        char **names = is_at_risk ? &at_risk : &others;

        if (!m->is_excluded(m->first, path)) {
            *names = say("%z%s%s", *names, *names != NULL ? ", " : "", path);
        }
    }
    add_local_databases(x, m, FINDING_WARNING, at_risk);
    add_local_databases(x, m, FINDING_ADVICE, others);
}

struct plain_search {
    struct exam *x;
    const char *first;
    char *pattern;
    char *found[PLAIN_FILES_MAX];
    unsigned n_found;
};

/* Returns the shell command that makes dust replicate the file. A file in the place of a placeholder cannot be imported, so
 * it is put back, once SQLite has merged its WAL or journal. */
static char *command_to_replicate(const struct plain_search *s, const char *path)
{
    char *word = shell_word(path), *command;

    if (placeholder_exists(path)) {
        command = say("sqlite3 %s 'PRAGMA journal_mode=DELETE' && mv %s %s.plain && dust run --db %s -- mv %s.plain %s",
            word, word, word, word, word, word);
    } else {
        char *member = is_directory_member(s->first) ? NULL : say(" --member %z", shell_word(s->first));

        command = say("dust run --db %z%z -- true", shell_word(s->pattern), member);
    }
    sqlite3_free(word);
    return command;
}

static bool is_found_already(const struct plain_search *s, const char *path)
{
    for (unsigned i = 0; i < s->n_found; i++) {
        if (s->found[i] != NULL && strcmp(s->found[i], path) == 0) {
            return true;
        }
    }
    return false;
}

static bool add_if_plain(void *ctx, const char *path)
{
    struct plain_search *s = ctx;
    bool displaces_member = placeholder_exists(path);
    bool is_plain = (displaces_member || is_importable(path)) && file_has_sqlite_header(path);

    if (!is_plain || is_found_already(s, path)) {
        return false;
    }
    s->found[s->n_found++] = say("%s", path);
    findings_add(s->x->out,
        (struct finding){FINDING_CRITICAL, CHECK_PLAIN_DATABASE, 0,
            say("%s matches --db, but is a plain SQLite file that is not replicated", path),
            say("A program has written it without dust. Stop that program, and from now on start it under `dust run`. "
                "%s",
                displaces_member
                    ? "Before that, move the file away, or replace the database's content with it on all members:"
                    : "To import the file once the program has stopped:"),
            command_to_replicate(s, path)});
    return s->n_found == PLAIN_FILES_MAX;
}

static void search_patterns(struct plain_search *s, const struct start_record *record)
{
    const char *line = record->field[START_DB];

    while (*line != '\0' && s->n_found < PLAIN_FILES_MAX) {
        size_t length = strcspn(line, "\n");

        s->pattern = say("%s/%.*s", record->field[START_HOME], (int)length, line);
        if (s->pattern != NULL) {
            matches_visit_files(s->pattern, REACH_PATTERNS, add_if_plain, s);
        }
        sqlite3_free(s->pattern);
        line += length + strspn(line + length, "\n");
    }
}

/* Reports the plain SQLite files that match the patterns of a running `dust run`. A stopped one imports them at its start. */
static void check_plain_files(struct exam *x, const char *first)
{
    struct start_records *records = sqlite3_malloc(sizeof *records);
    struct plain_search search = {.x = x, .first = first};
    struct start_record record;

    if (records == NULL) {
        return;
    }
    start_records_load(DATA_DIR(first), records);
    for (size_t offset = 0; start_records_next(records, &offset, &record);) {
        if (start_record_has(&record, START_STATE, START_ALIVE)) {
            search_patterns(&search, &record);
        }
    }
    for (unsigned i = 0; i < search.n_found; i++) {
        sqlite3_free(search.found[i]);
    }
    sqlite3_free(records);
}

/* Reports each kind of refused write that has been recorded in the member's data directory. */
static void check_refusals(struct exam *x, const char *first)
{
    struct refusal refusal;

    for (enum refusal_kind i = 0; i < REFUSAL_OUTSIDER; i++) {
        const struct refusal_text *found = refusal_find(first, i, &refusal);

        if (found != NULL) {
            findings_add(
                x->out, (struct finding){FINDING_WARNING, found->check, 0, say(found->problem, refusal.database),
                            say("%s. To see the members' flags:", found->remedy),
                            say("dust sql 'SELECT member, selection, other_flags FROM dust_starts' %s", x->db)});
        }
    }
}

/* Completes a sentence that has no name. Root's doctor sees processes that `dust run` may not inspect. */
static bool name_outsider(void *refusal, const char *link, const char *target)
{
    struct refusal *seen = refusal;
    char sentence[sizeof seen->database], who[PROCESS_COMMAND_SIZE];

    snprintf(sentence, sizeof sentence, OUTSIDER_PROBLEM, OUTSIDER_UNKNOWN, target);
    if (strcmp(sentence, seen->database) == 0 && process_lacks_dust(open_files_process(link))) {
        process_command(open_files_process(link), who);
        snprintf(seen->database, sizeof seen->database, OUTSIDER_PROBLEM, who, target);
    }
    return true;
}

static void check_outsiders(struct exam *x, const char *first)
{
    struct refusal seen;

    for (enum refusal_kind i = REFUSAL_OUTSIDER; i < REFUSAL_KINDS; i++) {
        if (refusals_read(first, i, &seen)) {
            open_files_visit_newest(INT_MAX, name_outsider, &seen);
            findings_add(x->out,
                (struct finding){FINDING_ADVICE, CHECK_OUTSIDE_PROGRAM, 0,
                    say("In the last %lld min, %s", (long long)(time(NULL) - seen.counted_s) / 60 + 1, seen.database),
                    say(OUTSIDER_REMEDY), say(OUTSIDER_COMMAND, x->db)});
        }
    }
}

struct dropped_sum {
    long long count, bytes;
};

static void add_dropped_copy(void *ctx, const struct dropped_copy *copy)
{
    struct dropped_sum *sum = ctx;

    sum->count++;
    sum->bytes += copy->st.st_size;
}

/* Reports that copies of dropped databases are piling up on this machine. */
static void check_dropped_copies(struct exam *x, const char *first)
{
    struct dropped_sum sum = {.count = 0};
    struct root root;

    if (root_load(first, &root, NULL) != DUST_OK || root.dir[0] == '\0') {
        return;
    }
    dropped_copies_visit(first, root.dir, clock_ms() + DROPPED_SEARCH_MS, add_dropped_copy, &sum);
    if (sum.count >= DROPPED_SEVERAL) {
        findings_add(
            x->out, (struct finding){FINDING_ADVICE, CHECK_DROPPED_COPIES, 0,
                        say("This machine keeps %lld copies of dropped databases, which take %.1f MB", sum.count,
                            (double)sum.bytes / 1e6),
                        say("The program does not see them. Delete those that you do not need, on each machine. "
                            "To list them:"),
                        say("find %z -type f -name '*" DROPPED_SUFFIX "[0-9]*'", shell_word(root.dir))});
    }
}

/* Reports a member in a container's own layer. That is only advice, because tests run in such containers too. */
static void check_volume(struct exam *x, const char *first)
{
    char directory[REAL_PATH_SIZE];

    if (container_layer_has(first, directory)) {
        findings_add(x->out, (struct finding){FINDING_ADVICE, CHECK_NO_VOLUME, 0, say(LAYER_PROBLEM, directory),
                                 say(LAYER_REMEDY ", on one member at a time. To see its file system:", directory),
                                 say("df %z", shell_word(directory))});
    }
}

/* The member's own disk has a finding of its own. */
static void check_disks_of_files(struct exam *x, const char *first, char *directories)
{
    struct statvfs disk;
    struct stat own, st;

    for (const char *path; (path = strsep(&directories, "\n")) != NULL;) {
        if (stat(DATA_DIR(first), &own) == 0 && stat(path, &st) == 0 && st.st_dev != own.st_dev &&
            statvfs(path, &disk) == 0 && disk.f_blocks != 0 && (disk.f_flag & ST_RDONLY) == 0 &&
            disk_room_bytes(&disk) < FULL_BYTES) {
            findings_add(x->out, (struct finding){FINDING_CRITICAL, CHECK_DISK, 0, say("The disk of %s is full", path),
                                     say("The program cannot write its files there. Free some space, or some inodes if "
                                         "`df -i` shows none:"),
                                     say("df -h %z", shell_word(path))});
        }
    }
}

static void check_certificate(struct exam *x, const char *first)
{
    int fd = open(DATA_FILE(first, CERTIFICATE_NOTE), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    struct certificate_note note;
    bool is_served = fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) != 0 && read(fd, &note, sizeof note) == sizeof note;
    long long left_s = is_served ? note.end_s - time(NULL) : LLONG_MAX;

    fd_close(fd);
    note.path[sizeof note.path - 1] = '\0';
    if (left_s < CERTIFICATE_WARNING_S) {
        findings_add(x->out, (struct finding){left_s > 0 ? FINDING_WARNING : FINDING_CRITICAL, CHECK_CERTIFICATE, 0,
                                 say("This member's HTTPS certificate %z",
                                     left_s > 0 ? say("expires in %lld hours", left_s / 3600 + 1) : say("has expired")),
                                 say("Clients refuse an expired one. Renew it, and the one that has signed it; dust "
                                     "reads the new files by itself. To see its dates:"),
                                 say("openssl x509 -noout -dates -in %z", shell_word(note.path))});
    }
}

void findings_of_local_files(const char *path, const struct local_member *m, struct findings *out)
{
    const char *first = m->first;
    struct exam x = {.out = out, .db = shell_word(path)};
    struct local_files files;
    struct sync_summary replicated = sync_status_sum(first);

    local_files_list(first, replicated.directories, &files);
    check_plain_files(&x, first);
    check_refusals(&x, first);
    check_outsiders(&x, first);
    check_dropped_copies(&x, first);
    check_volume(&x, first);
    check_certificate(&x, first);
    check_local_databases(&x, m, &files, replicated.directories);
    check_local_directories(&x, first, files.directories, files.n_directories);
    check_disks_of_files(&x, first, replicated.directories);
    sqlite3_free(x.db);
}
