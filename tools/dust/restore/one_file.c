#include "tools/dust/restore/one_file.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <malloc.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/dust/cli/archive_library.h"
#include "tools/dust/cli/directory.h"
#include "tools/dust/cli/flags.h"
#include "tools/dust/cli/stop.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/text.h"
#include "tools/dust/restore/pipes.h"
#include "tools/dust/restore/versions.h"
#include "tools/dust/restore/waiting_member.h"
#include "tools/dust/run/files/export.h"
#include "tools/dust/run/files/saved_path.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/wall_clock.h"

#define DOWNLOADS 2                 /* each takes up to 16 MB */
#define OWN_MAPPING_BYTES (1 << 20) /* a buffer of this size goes back to the system when it is freed */
#define DELETION_PAUSE_US 10000000U /* deletions below a directory that are further apart are not one `rm -r` */

/* What the stores say about the path at one point. */
struct finding {
    struct store_version store; /* the one that has an entry for it. Without one, only the point is set */
    char name[DATABASE_NAME_MAX + 1], file[RESTORED_PATH_SIZE], namesake[REAL_PATH_SIZE];
    bool has_stores, exists, may_have_existed;
    bool is_database, was_database, was_renamed, holds_databases;
    uint64_t database;         /* with `was_database`: the id of the last one that has had the path */
    struct file_rights rights; /* those that a store has for the path. Without any, the mode is 0 */
};

struct job {
    struct versions v;
    const char *path;
    struct finding found;
    unsigned n_restores;
    int64_t seq; /* of the store before the transaction that is being looked at */

    /* For the search: the last version, and the deletions that may be the beginning of the next one's end. */
    struct store_version last, deleting;
    uint64_t deleted_us;
    bool has_last;

    /* For the list. */
    bool is_json, has_looked;
    uint64_t rows;
    unsigned shown_generation;
};

static char staging[RESTORED_PATH_SIZE];

/* Opens the archive and a temporary directory, and sets up the job from the flags. Returns an exit code. */
static int begin(const struct request *r, struct job *j)
{
    int rv = versions_begin(r, r->args[0], &j->v);

    if (rv != EXIT_OK) {
        return rv;
    }
#ifdef M_MMAP_THRESHOLD
    mallopt(M_MMAP_THRESHOLD, OWN_MAPPING_BYTES);
#endif
    j->path = j->v.settings->file;
    j->v.request.downloads = DOWNLOADS;
    j->v.request.force = r->force;
    j->v.request.databases = NULL; /* it chooses a store, and not where --before looks */
    for (unsigned i = 0; i < j->v.settings->databases.n; i++) {
        if (!is_file_index(j->v.settings->databases.items[i])) {
            return complain(EXIT_USAGE, "--file and --database each choose what to read: give only one of them");
        }
    }
    return versions_make_directory(&j->v);
}

static int fail(const struct job *j, struct err *e)
{
    if (e->code == DUST_FULL) {
        err_add(e, ". Set TMPDIR to a directory with more room");
    }
    return archive_complain(j->v.request.from.url, e);
}

/* ---- the path at one point ---- */

static bool is_chosen_store(const struct job *j, const char *name)
{
    const struct selection *chosen = &j->v.settings->databases;

    return is_file_index(name) && (chosen->n == 0 || selection_has(chosen, name));
}

static const char *as_name(const char *path)
{
    return strncmp(path, "./", 2) == 0 ? path + 2 : path;
}

/* Tells the restore to fetch only the indexes of the chosen stores. It also notes whether the path is, or contains, a
 * database. */
static bool accepts_store(void *job, uint64_t id, const char *name, bool is_dropped)
{
    struct job *j = job;
    struct finding *f = &j->found;
    bool has_name = strcmp(name, as_name(j->path)) == 0;

    if (is_file_store(name) || strcmp(name, DIRECTORY_MEMBER) == 0 || name[0] == '\0') {
        return is_chosen_store(j, name);
    }
    if (has_name && !(is_dropped && f->is_database)) {
        f->database = id;
        f->was_database = true;
    }
    if (f->was_database && f->database == id) {
        f->is_database = has_name && !is_dropped;
        f->was_renamed = !has_name;
    }
    if (!has_name && !is_dropped && saved_path_includes(j->path, name)) {
        j->found.holds_databases = true;
    }
    return false;
}

/* Restores the databases that the request accepts into a new directory, `work`. */
static int fetch(
    struct job *j, struct restore_request request, char work[PATH_MAX], struct restored *out, struct err *e)
{
    int rv;

    snprintf(work, PATH_MAX, "%s/restore-%u", j->v.dir, ++j->n_restores);
    request.work = work;
    rv = j->v.module->restore(&request, out, e);
    archive_clear_progress();
    return rv;
}

/* Looks the path up in one restored store, and adds the result to j->found. It fails if two stores have had the
 * path. */
static int search_store(struct job *j, const char *work, const struct restored_file *store, struct err *e)
{
    struct finding *f = &j->found;
    char file[RESTORED_PATH_SIZE];
    struct saved_path p;

    snprintf(file, sizeof file, "%s/%" PRIu64, work, store->id);
    saved_path_open(&p, file, store->name, j->path);
    f->may_have_existed = f->may_have_existed || p.key[0] != '\0' || p.has_forgotten;

    /* Look for a file of the same name elsewhere, to suggest it in the error. */
    if (p.key[0] == '\0' && f->namesake[0] == '\0') {
        saved_path_namesake(&p, j->path, f->namesake);
    }
    if (saved_path_close(&p, e) != DUST_OK) {
        return e->code;
    }
    if (p.key[0] != '\0' && f->name[0] != '\0') {
        return err_set(e, DUST_REFUSED,
            "the programs of two locks have had %.200s. Add --database %.200s or --database %.200s", j->path, f->name,
            store->name);
    }
    if (p.key[0] != '\0') {
        f->exists = p.mode != 0;
        memcpy(f->name, store->name, sizeof f->name);
        memcpy(f->file, file, sizeof f->file);
    }
    return DUST_OK;
}

/* Notes the rights that one restored store has for the path, in case that is a database. */
static void note_rights(struct job *j, const char *work, const struct restored_file *store)
{
    char real[REAL_PATH_SIZE], file[2 * REAL_PATH_SIZE], path[2 * REAL_PATH_SIZE];
    const char *top = real_path(work, real);
    struct file_rights rights;

    /* Only --data stores the rights of databases, and its store lies at the top. */
    snprintf(file, sizeof file, "%s/%" PRIu64, top, store->id);
    snprintf(path, sizeof path, "%s/%s", top, as_name(j->path));
    if (strchr(store->name, '/') == NULL && export_find_rights(file, path, &rights) && S_ISREG(rights.mode)) {
        j->found.rights = rights;
    }
}

/* Sets j->found for the request's point. Returns an exit code. */
static int look_up(struct job *j, struct restore_request request)
{
    struct finding *f = &j->found;
    struct restored stores;
    char work[PATH_MAX];
    struct err e;
    int rv;

    *f = (struct finding){.exists = false};
    request.accepts = accepts_store;
    request.user = j;
    rv = fetch(j, request, work, &stores, &e);
    f->has_stores = rv == DUST_OK;
    f->store = (struct store_version){f->name, f->file, stores.generation, stores.index, stores.time_us};
    for (size_t i = 0; rv == DUST_OK && i < stores.n; i++) {
        rv = search_store(j, work, &stores.files[i], &e);
        note_rights(j, work, &stores.files[i]);
    }
    free(stores.files);

    /* DUST_VOID means that the archive has no store at that point, which is a finding and no error. */
    return rv == DUST_OK || rv == DUST_VOID ? EXIT_OK : fail(j, &e);
}

static struct restore_request request_at(const struct job *j, const struct store_version *point)
{
    struct restore_request request = j->v.request;

    request.wanted = WANTED_INDEX;
    request.value = point->index;
    request.generation = point->generation;
    return request;
}

static bool select_if_database(struct job *j)
{
    const struct finding *f = &j->found;
    bool has_file = f->exists || (f->was_renamed && f->name[0] != '\0'); /* even one that was deleted since */

    if (f->is_database || (f->was_database && !has_file)) {
        j->v.settings->databases = (struct selection){{as_name(j->path)}, 1};
        return true;
    }
    return false;
}

/* Explains why the path was not found, as exactly as the lookup allows. Returns EXIT_FAILED. */
static int not_found(const struct job *j)
{
    const struct finding *f = &j->found;

    if (!f->has_stores) {
        return complain(EXIT_FAILED,
            "the archive has no files at that point, and no database named %s. It has files only with `dust run "
            "--data` or --files. For a member's only database, leave out --file",
            j->path);
    }
    if (f->name[0] != '\0' && j->v.request.wanted == WANTED_END) {
        return complain(
            EXIT_FAILED, "%s was deleted before the oldest point that the archive keeps, or within a gap", j->path);
    }
    if (f->namesake[0] != '\0') {
        return complain(EXIT_FAILED, "the archive has no file %s. Did you mean --file %s?", j->path, f->namesake);
    }
    if (j->v.request.wanted != WANTED_END) {
        return complain(EXIT_FAILED,
            "there is no file %s at that point. `dust history --file` lists its versions, and `dust restore` takes the "
            "last one if you choose no point",
            j->path);
    }
    return complain(EXIT_FAILED,
        "the archive has no file %s. Give its path below the data directory. `dust history --file DIRECTORY` lists "
        "what a directory has held",
        j->path);
}

/* ---- the last version of a path that is gone ---- */

/* Looks at one version of a store during the search, and keeps in j->last the newest point at which the path
 * existed. */
static int note_last_version(void *job, const struct store_version *version, bool is_after, struct err *e)
{
    struct job *j = job;
    bool has_stored = false, has_deleted = false;
    struct saved_path p;

    saved_path_open(&p, version->file, version->name, j->path);

    /* A changed entry has the mode 0 if it was deleted. */
    if (is_after && is_chosen_store(j, version->name)) {
        for (sqlite3_stmt *row = saved_path_changes(&p, j->seq); row != NULL; row = sql_next(&p.store, row)) {
            *(sqlite3_column_int64(row, 1) != 0 ? &has_stored : &has_deleted) = true;
        }
    }
    j->seq = p.seq;
    if (has_stored) {
        j->deleting.index = 0;
        j->last = *version; /* it stays the last one if its deletion is in a gap */
    } else if (has_deleted) {
        /* A directory is emptied before it goes, often over several versions. Its last one is before all of those. */
        if (j->deleting.index == 0 || version->time_us > j->deleted_us + DELETION_PAUSE_US) {
            j->deleting = *version;
        }
        j->deleted_us = version->time_us;
        j->last = j->deleting;
        j->last.index--;
    }
    j->has_last = j->has_last || has_stored || has_deleted;
    return saved_path_close(&p, e);
}

static int look_up_last_version(struct job *j)
{
    const struct table_counter counter = {.look = note_last_version, .user = j, .dir = j->v.dir};
    const struct history_request search = {
        .end = j->v.request, .warn = archive_warn, .table = &counter, .is_found = &j->has_last};
    struct err e;

    if (j->v.module->history(&search, &e) != DUST_OK) {
        return fail(j, &e);
    }
    return j->has_last ? look_up(j, request_at(j, &j->last)) : EXIT_OK;
}

/* ---- restoring ---- */

static bool accepts_listed(void *list, uint64_t id, const char *name, bool is_dropped)
{
    (void)id;
    (void)is_dropped;
    return is_file_pack(name) && strstr(list, name) != NULL;
}

/* Puts the packs that the path needs beside the store, with the names by which the store finds them. */
static int fetch_packs(struct job *j, struct saved_path *p, struct err *e)
{
    struct restore_request request = request_at(j, &j->found.store);
    char work[PATH_MAX], name[PATH_MAX], from[RESTORED_PATH_SIZE], to[RESTORED_PATH_SIZE];
    sqlite3_str *names = sqlite3_str_new(NULL);
    struct restored packs = {.files = NULL};
    int rv = DUST_OK;

    for (sqlite3_stmt *row = saved_path_packs(p); row != NULL; row = sql_next(&p->store, row)) {
        sqlite3_str_appendf(names, "%s\n", file_pack_path(j->found.name, sqlite3_column_int64(row, 0), name));
    }
    request.accepts = accepts_listed;
    request.user = sqlite3_str_value(names);
    if (sqlite3_str_errcode(names) != SQLITE_OK) {
        rv = err_set(e, DUST_NOMEM, "out of memory");
    } else if (request.user != NULL) {
        rv = fetch(j, request, work, &packs, e);
    }

    /* The restore has named the files by their ids. */
    for (size_t i = 0; rv == DUST_OK && i < packs.n; i++) {
        snprintf(from, sizeof from, "%s/%" PRIu64, work, packs.files[i].id);
        snprintf(to, sizeof to, "%s/%s", j->v.dir, patterns_file_name(packs.files[i].name));
        rv = restored_move(from, to, e);
    }
    free(packs.files);
    sqlite3_free(sqlite3_str_finish(names));
    return rv;
}

static void abandon(void)
{
    restored_discard(staging);
    versions_end();
}

/* Renames the result to its destination. A directory has to be writable to get another parent, so a read-only one is
 * made so for the move. */
static int move_into_place(const char *from, const char *to, struct err *e)
{
    struct stat st;
    bool is_closed = lstat(from, &st) == 0 && S_ISDIR(st.st_mode) && (st.st_mode & S_IWUSR) == 0;
    int rv;

    if (is_closed) {
        chmod(from, st.st_mode | S_IWUSR);
    }
    rv = restored_move(from, to, e);
    if (is_closed && rv == DUST_OK) {
        chmod(to, st.st_mode);
    }
    return rv;
}

/* Writes the path's content from the store to `name` in the open directory `parent`. It works in a private directory
 * there, so that the result appears whole or not at all. Both are named by their descriptors, because the owner of
 * `parent` could put a link in the place of either. */
static int write_result(const struct saved_path *p, const char *store, int parent, const char *name, struct err *e)
{
    char top[64], from[RESTORED_PATH_SIZE], to[RESTORED_PATH_SIZE];
    struct stat st;
    int fd, rv;

    snprintf(staging, sizeof staging, "/proc/self/fd/%d/.dust-restore-XXXXXX", parent);
    stop_before_ending(abandon);
    if (mkdtemp(staging) == NULL) {
        return err_sys(e, errno, "its directory cannot be written");
    }
    fd = open(staging, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) {
        return err_sys(e, errno, "its temporary directory is gone");
    }
    snprintf(top, sizeof top, "/proc/self/fd/%d/files", fd);
    snprintf(from, sizeof from, "%s%s", top, p->key + ROOT_KEY_LENGTH);
    snprintf(to, sizeof to, "/proc/self/fd/%d/%s", parent, name);
    if (geteuid() == 0 && (fstat(fd, &st) != 0 || st.st_uid != 0)) {
        close(fd);
        return err_set(e, DUST_REFUSED, "its temporary directory is not root's. Choose another destination");
    }
    rv = export_key(store, p->directory, p->key, top, e);
    if (rv == DUST_OK) {
        rv = move_into_place(from, to, e);
    }
    restored_discard(top);
    rmdir(staging);
    close(fd);
    return rv;
}

/* Writes the path's content to `to`, for the owner of that directory. Returns an exit code. */
static int deliver(const struct saved_path *p, const char *store, const char *to, bool may_create)
{
    char dir[REAL_PATH_SIZE], name[REAL_PATH_SIZE];
    struct err e;
    int parent, rv;

    snprintf(dir, sizeof dir, "%s", to);
    snprintf(name, sizeof name, "%s", to);
    rv = directory_open_trusted(dirname(dir), may_create, &parent, &e);
    if (rv == DUST_OK) {
        snprintf(dir, sizeof dir, "/proc/self/fd/%d", parent);
        rv = export_adapt_owners(store, dir, &e);
        if (rv == DUST_OK) {
            rv = write_result(p, store, parent, basename(name), &e);
        }
        close(parent);
    }
    return rv == DUST_OK ? EXIT_OK : complain(EXIT_FAILED, "cannot create %s: %s", to, e.text);
}

/* Chooses the path of the result, and refuses one that exists. As with cp, a directory gets the result under its own
 * name. Returns an exit code. */
static int choose_destination(const char *given, const char *path, char out[REAL_PATH_SIZE])
{
    bool ends_with_slash = given[0] != '\0' && given[strlen(given) - 1] == '/';
    const char *name = patterns_file_name(path);
    struct stat st;

    snprintf(out, REAL_PATH_SIZE, "%s", given);
    if (strspn(name, ".") != strlen(name) && (ends_with_slash || (stat(given, &st) == 0 && S_ISDIR(st.st_mode)))) {
        snprintf(out, REAL_PATH_SIZE, "%s%s%s", given, ends_with_slash ? "" : "/", name);
    }
    if (lstat(out, &st) == 0) {
        return complain(EXIT_FAILED, "%s already exists and will not be overwritten. Restore to another name", out);
    }
    return EXIT_OK;
}

/* Fetches the packs of the path that was found, writes it to the destination, and says which version that is.
 * Returns an exit code. */
static int restore_found(const struct request *r, struct job *j)
{
    const char *given = r->args[1];
    const struct finding *f = &j->found;
    char store[RESTORED_PATH_SIZE], path[REAL_PATH_SIZE], other[REAL_PATH_SIZE], to[REAL_PATH_SIZE];
    char time[TIME_TEXT_SIZE], generation[32] = "";
    struct saved_path p;
    struct err e;
    int rv;

    /* The store finds its packs by its own name, so it needs that instead of its id. */
    snprintf(store, sizeof store, "%s/%s", real_path(j->v.dir, other), patterns_file_name(f->name));
    if (restored_move(f->file, store, &e) != DUST_OK) {
        return fail(j, &e);
    }
    saved_path_open(&p, store, f->name, j->path);
    rv = p.key[0] != '\0' ? choose_destination(given, saved_path_of(&p, p.key, path), to) : EXIT_OK;
    for (sqlite3_stmt *row = saved_path_unstored(&p); rv == EXIT_OK && row != NULL; row = sql_next(&p.store, row)) {
        log_warning("%s is missing or out of date: it was unreadable, or larger than --files-max and not stored yet",
            saved_path_of(&p, sql_text(row, 0), other));
    }
    if (rv == EXIT_OK && fetch_packs(j, &p, &e) != DUST_OK) {
        rv = fail(j, &e);
    }
    if (saved_path_close(&p, &e) != DUST_OK) {
        return fail(j, &e);
    }

    /* This comes last, because the program may move during a download. */
    if (rv == EXIT_OK) {
        rv = waiting_member_check_destination(r, to);
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    if (deliver(&p, store, to, strcmp(to, given) != 0) != EXIT_OK) {
        return EXIT_FAILED;
    }
    if (f->holds_databases) {
        log_warning(
            "the databases in %s are left out. Restore each with --database, or everything without --file", path);
    }
    if (f->store.generation != 1) {
        snprintf(generation, sizeof generation, " of generation %u", f->store.generation);
    }
    print_line("%s is %s as it was at index %" PRIu64 "%s, at %s%s.", pipes_have_output() ? "The output" : to, path,
        f->store.index, generation, time_text(f->store.time_us, time), j->has_last ? ", before it was deleted" : "");
    return EXIT_OK;
}

static void say(const char *line)
{
    archive_clear_progress();
    print_line("%s", line);
}

/* Restores the path as it was at the chosen point or, without one, in its last version. Returns an exit code. */
static int restore(const struct request *r, struct job *j, bool *is_database)
{
    const struct archive_settings *settings = j->v.settings;
    struct restore_request first;
    int rv;

    /* For a range, restore the state at its beginning. */
    if (settings->since != NULL) {
        j->v.request.wanted = settings->since_kind;
        j->v.request.value = settings->since_value;
    }
    first = j->v.request;
    if (first.wanted == WANTED_BEFORE) {
        first.say = say; /* it names the transaction */
    }
    rv = look_up(j, first);
    if (rv != EXIT_OK) {
        return rv;
    }
    *is_database = select_if_database(j);
    if (*is_database) {
        return waiting_member_check_destination(r, r->args[1]);
    }
    if (flags_given(r, "--bind") != NULL) {
        return complain(EXIT_USAGE, "--bind begins a cluster, which needs a database. Leave out --bind or --file");
    }

    /* A restore or a recovery begins a new generation, whose store may never have had the path. */
    j->found.may_have_existed = j->found.may_have_existed || (j->found.has_stores && j->found.store.generation > 1);
    if (!j->found.exists && j->found.may_have_existed && first.wanted == WANTED_END) {
        rv = look_up_last_version(j);
        if (rv != EXIT_OK) {
            return rv;
        }
    }
    return j->found.exists ? restore_found(r, j) : not_found(j);
}

int one_file_restore(const struct request *r, bool *is_database, struct file_rights *rights)
{
    struct job j = {.path = NULL};
    int rv = begin(r, &j);

    if (rv == EXIT_OK) {
        rv = restore(r, &j, is_database);
        *rights = j.found.rights;
    }
    versions_end();
    return rv;
}

/* ---- the history ---- */

/* Prints one change of a path as JSON or as a line of the table, and before the first one the opening bracket or the
 * heading. */
static void print_row(
    struct job *j, const struct store_version *at, const char *change, const char *path, int64_t mode, int64_t size)
{
    const char *type = S_ISDIR(mode) ? "directory" : S_ISLNK(mode) ? "link" : "file";
    char time[TIME_TEXT_SIZE], bytes[24] = "";

    time_text(at->time_us, time);
    if (j->is_json) {
        printf("%s{\"kind\": \"file\", \"generation\": %u, \"index\": %" PRIu64
               ", \"time\": \"%s\", \"change\": \"%s\", ",
            j->rows++ == 0 ? "[\n" : ",\n", at->generation, at->index, time, change);
        if (mode != 0) {
            printf("\"type\": \"%s\", \"size\": %" PRId64 ", ", type, size);
        }
        fputs("\"path\": ", stdout);
        print_json_text(path, (int)strlen(path));
        putchar('}');
        return;
    }
    if (j->rows++ == 0) {
        printf("%-10s  %-27s  %-7s  %12s  path\n", "index", "time", "change", "bytes");
    }
    if (at->generation != j->shown_generation) {
        printf("generation %u\n", at->generation);
        j->shown_generation = at->generation;
    }
    if (S_ISREG(mode)) {
        snprintf(bytes, sizeof bytes, "%" PRId64, size);
    }
    print_line("%-10" PRIu64 "  %s  %-7s  %12s  %s%s", at->index, time, change, bytes, path, S_ISDIR(mode) ? "/" : "");
}

/* Prints what one version of a store has changed at or below the path. Before the first transaction it lists what is
 * there already, unless the range has a beginning of its own. */
static int list_version(void *job, const struct store_version *version, bool is_after, struct err *e)
{
    struct job *j = job;
    bool is_first = !j->has_looked && j->v.settings->since == NULL;
    char path[REAL_PATH_SIZE];
    sqlite3_stmt *row = NULL;
    struct saved_path p;

    saved_path_open(&p, version->file, version->name, j->path);
    if (is_after || is_first) {
        row = saved_path_changes(&p, is_after ? j->seq : -1);
    }
    for (; row != NULL; row = sql_next(&p.store, row)) {
        int64_t mode = sqlite3_column_int64(row, 1);

        if (is_after || mode != 0) {
            print_row(j, version,
                !is_after   ? "present"
                : mode != 0 ? "stored"
                            : "deleted",
                saved_path_of(&p, sql_text(row, 0), path), mode, sqlite3_column_int64(row, 2));
        }
    }
    j->seq = p.seq;
    j->has_looked = j->has_looked || p.key[0] != '\0';
    return saved_path_close(&p, e);
}

/* Prints the path's history or, if it has not changed in the range, its present state. Returns an exit code. */
static int list(struct job *j, const struct history_request *plain, bool *is_database)
{
    const struct table_counter counter = {.look = list_version, .user = j, .dir = j->v.dir};
    struct history_request request = *plain;
    struct err e;
    int rv;

    request.json = false;
    request.table = &counter;
    request.end.downloads = DOWNLOADS;
    if (j->v.module->history(&request, &e) != DUST_OK) {
        return fail(j, &e);
    }
    if (j->rows != 0) {
        return EXIT_OK;
    }

    /* The path has not changed in that time, is a database, or is wrong. */
    rv = look_up(j, j->v.request);
    if (rv != EXIT_OK) {
        return rv;
    }
    *is_database = select_if_database(j);
    if (*is_database) {
        return EXIT_OK;
    }
    if (!j->found.exists) {
        return j->found.name[0] != '\0' && j->v.settings->since != NULL ? EXIT_OK : not_found(j);
    }
    j->has_looked = false;
    return list_version(j, &j->found.store, false, &e) == DUST_OK ? EXIT_OK : fail(j, &e);
}

/* Runs `dust history --file`: lists the versions of one file in the archive. */
int one_file_history(const struct request *r, const struct history_request *plain, bool *is_database)
{
    struct job j = {.is_json = plain->json, .shown_generation = 1};
    int rv = begin(r, &j);

    if (rv == EXIT_OK && (plain->texts != NULL || j.v.settings->tables.n != 0)) {
        rv = complain(
            EXIT_USAGE, "--grep and --table are for databases. Leave them out, or use --database instead of --file");
    }
    if (rv == EXIT_OK) {
        rv = list(&j, plain, is_database);
    }

    /* Close the array even after a failure. For a database, the caller prints a list of its own. */
    if (j.is_json && !*is_database) {
        puts(j.rows == 0 ? "[]" : "\n]");
    }
    versions_end();
    return rv;
}
