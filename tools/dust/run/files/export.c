#include "tools/dust/run/files/export.h"

#include <errno.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "raft/identity/database_name.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/sync_status.h"
#include "tools/dust/common/text.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/follow.h"
#include "tools/dust/run/files/manifest.h"
#include "tools/dust/run/files/skipped.h"
#include "tools/dust/run/files/store.h"
#include "tools/dust/run/files/stored_rights.h"
#include "vfs/util/tree.h"

#define WAS_DEFERRED "-2" /* as the token of a row of `unstored` (deferral.h) */

/* Opens a saved store, and clears what refers to its former cluster. With another id, no machine's manifest is taken to
 * describe it. Returns false without a failure if it has no tables yet. */
static bool open_and_reset(struct sql *store, const char *path, struct err *e)
{
    if (!sql_open(store, path, SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOFOLLOW, "unix", e) ||
        !sync_store_has_tables(store)) {
        return false;
    }
    return sql_script(store,
        "BEGIN; UPDATE unstored SET token = CASE WHEN token = " WAS_DEFERRED " OR member IN " DEFERRING_MEMBERS
        " THEN " WAS_DEFERRED " ELSE -1 END; DELETE FROM member;" SKIPPED_STORE_TABLE
        "DELETE FROM skipped WHERE token = 0 OR kind != 0; UPDATE OR REPLACE skipped SET token = -1;"
        "UPDATE state SET id = random(), holder = 0, token = 0; COMMIT");
}

int export_reset_store(const char *path, struct err *e)
{
    struct sql store;

    e->code = DUST_OK;
    open_and_reset(&store, path, e);
    sql_close(&store);
    return e->code;
}

/* The application's former user is the owner of its databases or of its directories. If one of those is not root, root's files
 * are not the application's. Nothing changes if the new owner is among them. */
static void replace_owner(struct sql *store, const struct stat *owner)
{
    static const char *const tables[] = {"entry", "database_status"};
    bool has_databases = sql_run(store, "SELECT 1 FROM sqlite_master WHERE name = 'database_status'", "");

    sql_script(store,
        "BEGIN; CREATE TEMP TABLE former AS SELECT uid, gid, 1 AS is_directory FROM entry WHERE mode != 0 AND "
        "instr(path, CAST('/' AS BLOB)) = 0");
    if (has_databases) {
        sql_script(store, "INSERT INTO former SELECT DISTINCT uid, gid, 0 FROM database_status");
    }
    sql_script(store, "DELETE FROM former WHERE uid = 0 AND (SELECT max(uid) FROM former) != 0");
    sql_run(store, "DELETE FROM former WHERE ? IN (SELECT uid FROM former)" NOT_RECURRING, "i", (int64_t)owner->st_uid);

    /* Only the application's own group is replaced: its directory's, or else the one that all its databases have. A file with
     * another group was not meant for the new one. */
    sql_script(store, "CREATE TEMP TABLE former_group AS SELECT gid FROM former "
                      "WHERE is_directory OR (SELECT min(gid) = max(gid) FROM former)");
    for (size_t i = 0; i <= has_databases; i++) {
        char update[512];

        /* Root's group is the application's only on its own files. */
        snprintf(update, sizeof update,
            "UPDATE %s SET uid = CASE WHEN uid IN (SELECT uid FROM former) THEN %u ELSE uid END, "
            "gid = CASE WHEN gid IN (SELECT gid FROM former_group) THEN %u ELSE gid END "
            "WHERE mode != 0 AND (uid IN (SELECT uid FROM former) OR gid IN (SELECT nullif(gid, 0) FROM former_group))",
            tables[i], (unsigned)owner->st_uid, (unsigned)owner->st_gid);
        sql_script(store, update);
    }
    sql_script(store, "COMMIT");
}

int export_adapt_owners(const char *path, const char *dir, struct err *e)
{
    struct stat owner;
    struct sql store;

    if (geteuid() != 0 || stat(dir, &owner) != 0 || owner.st_uid == 0) {
        return DUST_OK;
    }
    e->code = DUST_OK;
    if (open_and_reset(&store, path, e)) {
        replace_owner(&store, &owner);
    }
    sql_close(&store);
    return e->code;
}

/* Finds where the stored directory `name` is to be written, which has to be below `top`. */
static bool choose_path(struct sync *s, const char *name, const char *top, char path[PATH_MAX])
{
    char inside[PATH_MAX];
    sqlite3_stmt *row;

    sync_directory_path(s->settings, name, path);
    if (path_below(top, path) != NULL) {
        return true;
    }

    /* Its usual place is outside the destination, so `parent` takes the place of each `..`. */
    row = sql_query(&s->manifest, "SELECT replace('./' || ?, '/..', '/parent')", "t", name);
    if (row == NULL) {
        return false;
    }
    snprintf(inside, sizeof inside, "%s", sql_text(row, 0));
    sqlite3_reset(row);
    sync_directory_path(s->settings, inside, path);
    if (path_below(top, path) == NULL) {
        err_set(&s->error, DUST_REFUSED, "the directory %s leads outside %s. Choose a new destination", name, top);
    }
    return sync_ok(s);
}

/* Adds the stored directory `name` to those that are written out. */
static void open_directory(struct sync *s, const char *name, const char *top)
{
    const struct sync_directory *d;
    char path[PATH_MAX];

    if (!choose_path(s, name, top, path)) {
        return;
    }
    if (sync_check_links(path, NULL) != DUST_OK) {
        err_set(sync_error(s), DUST_REFUSED, "%s leads through another user's symbolic link. Remove that", path);
        return;
    }
    d = paths_open_directory(s, name, path);
    if (d != NULL && strcmp(path, top) == 0) { /* the destination keeps its own owner and mode */
        struct file_entry root = sync_store_get(s, d->key);

        manifest_put(s, &(struct location){.key = d->key, .st = d->st}, &root, fingerprint_of(&d->st), false);
        file_entry_clear(&root);
    }
}

struct void_search {
    struct sync *sync;
    bool (*is_database)(const char *path);
};

static void delete_parts(struct sync *s, const char *database)
{
    char key[KEY_SIZE];

    sync_store_begin_version(s);
    for (size_t i = 0; i < DATABASE_PARTS; i++) {
        sync_store_put(s, database_part_key(database, i, key), &(struct file_entry){.mode = 0});
    }
    sync_store_commit_version(s);
}

/* Deletes the stored file at this path, with its companions, if one of the saved databases is there. */
static enum tree_step delete_if_void(void *search, const char *path, enum tree_kind kind)
{
    const struct void_search *v = search;
    char key[KEY_SIZE];
    bool is_stored = kind == TREE_FILE && paths_key_of(v->sync, path, key) &&
                     sql_run(&v->sync->store, "SELECT mode != 0 FROM entry WHERE path = ?", "k", key);

    if (is_stored && v->is_database(path)) {
        delete_parts(v->sync, key);
    }
    return kind == TREE_DIRECTORY ? TREE_ENTER : TREE_NEXT;
}

/* Writes out every seeded directory, and flushes it. All are opened before the first symbolic link is written. */
static void write_directories(struct sync *s, const char *top, bool (*is_database)(const char *path))
{
    sqlite3_stmt *row = sql_query(&s->store, "SELECT name FROM seeded", "");

    for (; row != NULL; row = sql_next(&s->store, row)) {
        open_directory(s, sql_text(row, 0), top);
    }
    for (const struct sync_directory *d = s->directories; d < s->directories + s->n_directories; d++) {
        tree_walk(d->path, DATABASE_DEPTH_MAX, delete_if_void, &(struct void_search){s, is_database});
        follow_all(s, d, &(struct follow){.out.keeps_local = true});
        if (sync_ok(s) && syncfs(d->fd) != 0) {
            err_sys(&s->error, errno, "cannot flush %s", d->path);
        }
        if (sync_ok(s) && strcmp(d->name, ".") == 0) {
            print_line("%s has the files that were beside the databases.", d->path);
        } else if (sync_ok(s)) {
            print_line("%s has the files of %s (relative to the member's directory).", d->path, d->name);
        }
    }
}

/* Logs a warning for each key that the query finds. Returns whether there was any. */
static bool name_files(struct sync *s, struct sql *db, const char *query, const char *problem)
{
    char path[FULL_PATH_SIZE];
    bool has_any = false;

    for (sqlite3_stmt *row = sql_query(db, query, ""); row != NULL; row = sql_next(db, row)) {
        log_warning("%s %s", paths_full(s, sql_text(row, 0), path), problem);
        has_any = true;
    }
    return has_any;
}

/* Writes all directories of a saved store below `top`, and names the files that are missing or were not overwritten. */
int export_files(const char *store, const char *top, bool (*is_database)(const char *path))
{
    struct sync_settings settings = {.lock = NULL};
    struct sync *s = sodium_init() >= 0 ? calloc(1, sizeof *s) : NULL;
    int rv = EXIT_OK;

    if (s == NULL) {
        return complain(EXIT_FAILED, "out of memory");
    }
    s->settings = &settings;
    names_directory_of(store, settings.base);
    if (open_and_reset(&s->store, store, &s->error) && manifest_open_temporary(s) && sync_store_read_state(s)) {
        write_directories(s, top, is_database);
        name_files(s, &s->store, "SELECT path FROM unstored WHERE token != " WAS_DEFERRED,
            "is missing or out of date: it is larger than --files-max, and was not stored yet");
        if (name_files(s, &s->store, "SELECT path FROM unstored WHERE token = " WAS_DEFERRED,
                "is missing: the first start had not stored it yet. Use a later backup, or copy the file")) {
            rv = EXIT_INCOMPLETE;
        }
        name_files(s, &s->store, "SELECT DISTINCT path FROM skipped",
            "is missing or out of date: the member that ran the program could not read it");
        if (name_files(s, &s->manifest, "SELECT path FROM temp.skipped" NOT_RECURRING,
                "could not be written. Choose a new destination")) {
            rv = EXIT_INCOMPLETE;
        }

        /* A local file that was left in place has a record without a fingerprint (write_out.c). */
        if (name_files(s, &s->manifest, "SELECT path FROM record WHERE fingerprint = 0" NOT_RECURRING,
                "already exists with other content, and was not overwritten. `dust run --files` sets it aside")) {
            rv = EXIT_INCOMPLETE;
        }
    }
    if (!sync_ok(s)) {
        rv = complain(EXIT_FAILED, "the databases are complete, but not the files: %s", s->error.text);
    }
    manifest_close(s);
    sync_store_close(s);
    free(s);
    return rv;
}

/* Writes out one entry and everything below it, and fails if any path had to be skipped. */
static void write_below_key(struct sync *s, const char *key)
{
    const struct file_entry parent = {.mode = S_IFDIR | S_IRWXU, .uid = geteuid(), .gid = getegid()};
    struct write_out w = {.keeps_local = true};
    char above[KEY_SIZE];
    sqlite3_stmt *row;

    /* The directories above the entry only lead to it, so they are made private to the caller. */
    for (const char *slash = strchr(key, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        snprintf(above, sizeof above, "%.*s", (int)(slash - key), key);
        write_out_entry(s, &w, above, &parent);
    }

    /* The order of the paths puts each directory before its content. */
    row = sql_query(&s->store,
        "SELECT " ENTRY_COLUMNS ", path FROM entry WHERE path >= ?1 AND path < CAST(?1 || '0' AS BLOB) AND mode != 0 "
        "AND (path = ?1 OR " BELOW_KEY ") ORDER BY path",
        "k", key);
    for (; row != NULL; row = sql_next(&s->store, row)) {
        struct file_entry entry = file_entry_from_row(s, row);

        write_out_entry(s, &w, sql_text(row, ENTRY_N_COLUMNS), &entry);
        manifest_delete(s, sql_text(row, ENTRY_N_COLUMNS)); /* it is in memory, and would grow with each file */
        file_entry_clear(&entry);
    }
    row = sql_query(&s->manifest, "SELECT reason FROM temp.skipped" FIRST_ROWS, "");
    if (row != NULL) {
        err_set(sync_error(s), DUST_IO, "%s. Choose another destination", sql_text(row, 0));
    }
}

/* Writes one file or directory of a saved store into the new directory `top`, and flushes it. */
int export_key(const char *store, const char *name, const char *key, const char *top, struct err *e)
{
    struct sync_settings settings = {.lock = NULL};
    struct sync *s = sodium_init() >= 0 ? calloc(1, sizeof *s) : NULL;

    if (s == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    s->settings = &settings;
    names_directory_of(store, settings.base);
    if (open_and_reset(&s->store, store, &s->error) && manifest_open_temporary(s) && sync_store_read_state(s) &&
        paths_open_directory(s, name, top) != NULL) {
        write_below_key(s, key);
        if (sync_ok(s) && syncfs(s->directories[0].fd) != 0) {
            err_sys(&s->error, errno, "cannot flush %s", top);
        }
    }
    *e = s->error;
    manifest_close(s);
    sync_store_close(s);
    free(s);
    return e->code;
}

/* Looks a path up among the entries of a saved store. A store that cannot be read counts as having it. */
bool export_has_file(const char *store, const char *path)
{
    struct sync_settings settings = {.lock = NULL};
    struct err e = {.code = DUST_OK};
    bool has_file = false;
    char key[KEY_SIZE];
    struct sql saved;
    sqlite3_stmt *row;

    names_directory_of(store, settings.base);
    sql_open(&saved, store, SQLITE_OPEN_READONLY | SQLITE_OPEN_NOFOLLOW, "unix", &e);
    row = sql_query(&saved, "SELECT names FROM state", "");
    if (row != NULL && sync_key_of(&settings, sql_text(row, 0), path, key)) {
        has_file = sql_run(&saved, "SELECT mode != 0 FROM entry WHERE path = ?", "k", key);
    }
    sql_close(&saved);
    return has_file || e.code != DUST_OK;
}

/* Returns a row with the rights of the key, or else of its parent, to which it then shortens `key`. Only a store of
 * --data has those of databases (database_status.h). */
static sqlite3_stmt *find_rights(struct sql *saved, char *key, bool *are_own)
{
    static const char of_directory[] = "SELECT mode, uid, gid FROM entry WHERE path = ? AND mode != 0";
    char *slash = strrchr(key, '/');
    sqlite3_stmt *row = NULL;

    if (sql_run(saved, "SELECT 1 FROM sqlite_master WHERE name = 'database_status'", "")) {
        row = sql_query(saved, "SELECT mode, uid, gid FROM database_status WHERE path = ?", "k", key);
    }
    if (row == NULL) {
        row = sql_query(saved, of_directory, "k", key);
    }
    *are_own = row != NULL && slash != NULL;
    if (row == NULL && slash != NULL) {
        *slash = '\0';
        row = sql_query(saved, of_directory, "k", key);
    }
    return row;
}

bool export_find_rights(const char *store, const char *path, struct file_rights *out)
{
    struct file_entry found = {.mode = 0};
    bool are_own = false;
    struct sync_settings settings = {.lock = NULL};
    struct err e = {.code = DUST_OK};
    sqlite3_stmt *state, *row = NULL;
    char key[KEY_SIZE];
    struct sql saved;

    names_directory_of(store, settings.base);
    sql_open(&saved, store, SQLITE_OPEN_READONLY | SQLITE_OPEN_NOFOLLOW, "unix", &e);
    state = sql_query(&saved, "SELECT names FROM state", "");
    if (state != NULL && sync_key_of(&settings, sql_text(state, 0), path, key)) {
        row = find_rights(&saved, key, &are_own);
    }
    if (row != NULL) {
        stored_rights_from_row(row, &found);
        stored_rights_decode(&found, out);
        out->mode = are_own ? out->mode : 0;
        file_entry_clear(&found);
    }
    sql_close(&saved);
    return row != NULL;
}
