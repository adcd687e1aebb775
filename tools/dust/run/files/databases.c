#include "tools/dust/run/files/databases.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/run/files/set_aside.h"
#include "tools/dust/run/files/skipped.h"
#include "tools/dust/run/files/store.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/sync_names.h"

struct import_under_way {
    struct import_under_way *next;
    char key[]; /* of the database */
};

enum listed { NOT_LISTED, LISTED_AS_IMPORTING, LISTED_WITH_CONTENT };

/* ---- on the holder ---- */

/* Finds the database that the key would be a companion or the data directory of. Any other key is copied. */
static void find_database(const char *key, char out[KEY_SIZE])
{
    const char *dash = strrchr(key, '-');
    bool has_suffix = dash != NULL && strcmp(dash, DATA_SUFFIX) == 0;

    for (size_t i = 0; dash != NULL && i < DATABASE_PARTS; i++) {
        has_suffix = has_suffix || strcmp(dash, database_parts[i]) == 0;
    }
    snprintf(out, KEY_SIZE, "%.*s", has_suffix ? (int)(dash - key) : KEY_SIZE - 1, key);
}

/* Returns whether the database or one of its companions is still known as a replicated file. */
static bool has_recorded_part(struct sync *s, const char *database)
{
    char key[KEY_SIZE];

    for (size_t i = 0; i < DATABASE_PARTS; i++) {
        if (paths_is_recorded(s, database_part_key(database, i, key))) {
            return true;
        }
    }
    return sql_run(&s->store, "SELECT 1 FROM unstored WHERE path = ?", "k", database);
}

static enum listed look_in_catalog(struct sync *s, const char *path)
{
    return (enum listed)sql_run(&s->store,
        "SELECT CASE state WHEN 'importing' THEN ? ELSE ? END FROM temp.dust_databases WHERE path = ?", "iit",
        (int64_t)LISTED_AS_IMPORTING, (int64_t)LISTED_WITH_CONTENT, path);
}

static bool has_label(const char *path)
{
    return access(DATA_FILE(path, DATA_LABEL), F_OK) == 0;
}

/* Returns whether the file is between being a plain file and being a database. After a withdrawal the label stays until
 * the file is a plain one again. */
static bool is_being_imported(struct sync *s, const char *path)
{
    enum listed listed = look_in_catalog(s, path);

    return listed == LISTED_AS_IMPORTING || (listed == NOT_LISTED && has_label(path));
}

static void mark_parts(struct sync *s, struct watcher *w, const char *database)
{
    char key[KEY_SIZE];

    for (size_t i = 0; i < DATABASE_PARTS; i++) {
        if (!paths_is_excluded(s, database_part_key(database, i, key))) {
            watcher_mark(s, w, key, CHANGE_DUE);
        }
    }
}

bool databases_are_importing(const struct imports *imports, const char *key)
{
    const struct import_under_way *import = imports->first;

    while (import != NULL && strcmp(import->key, key) != 0) {
        import = import->next;
    }
    return import != NULL;
}

/* Adds a database to the imports under way, unless it is listed already. */
static void remember(struct sync *s, struct imports *imports, const char *database)
{
    size_t size = strlen(database) + 1;
    struct import_under_way *import;

    if (databases_are_importing(imports, database)) {
        return;
    }
    import = malloc(sizeof *import + size);
    if (import == NULL) {
        err_set(sync_error(s), DUST_NOMEM, "out of memory");
        return;
    }
    memcpy(import->key, database, size);
    import->next = imports->first;
    imports->first = import;
}

/* Decides whether a path belongs to a database that is being imported, so that its stored entry has to stay for now.
 * The watcher ignores the events of a database's own files, so the creation of its data directory is the sign of an
 * import. */
bool databases_freeze(struct sync *s, struct imports *imports, struct watcher *w, const char *key)
{
    char database[KEY_SIZE], path[FULL_PATH_SIZE];
    bool is_data_directory;

    find_database(key, database);
    is_data_directory = strcmp(key + strlen(database), DATA_SUFFIX) == 0;
    paths_full(s, database, path);
    if (is_file_pack(path) || strlen(path) > DATABASE_PATH_MAX || access(DATA_DIR(path), F_OK) != 0) {
        return false;
    }

    /* The catalog is asked seldom, because that lists every database. A data directory has no label for a moment. */
    if (has_label(path) ? !has_recorded_part(s, database) : !is_data_directory) {
        return false;
    }
    if (is_being_imported(s, path)) {
        remember(s, imports, database);
        return true;
    }

    /* The import has ended before it was noticed, so the former files have to get their tombstones now. */
    if (is_data_directory && has_label(path)) {
        mark_parts(s, w, database);
    }
    return false;
}

void databases_thaw(struct sync *s, struct imports *imports, struct watcher *w)
{
    char path[FULL_PATH_SIZE];

    for (struct import_under_way **at = &imports->first, *import; (import = *at) != NULL;) {
        if (is_being_imported(s, paths_full(s, import->key, path)) || !sync_ok(s)) {
            at = &import->next;
            continue;
        }
        mark_parts(s, w, import->key);
        *at = import->next;
        free(import);
    }
}

void databases_forget_imports(struct imports *imports)
{
    while (imports->first != NULL) {
        struct import_under_way *import = imports->first;

        imports->first = import->next;
        free(import);
    }
}

/* ---- for a new holder ---- */

static bool is_stored(struct sync *s, const char *key)
{
    return sql_run(&s->store, "SELECT mode & 61440 = 32768 FROM entry WHERE path = ?", "k", key);
}

/* Finds an unfinished import of a file that the store has, and copies the database's name. Returns whether there is
 * one. */
static bool find_import_of_stored_file(struct sync *s, char name[PATH_MAX])
{
    sqlite3_stmt *row =
        sql_query(&s->store, "SELECT path, name FROM temp.dust_databases WHERE state = 'importing'", "");
    char key[KEY_SIZE];

    while (row != NULL && !(paths_key_of(s, sql_text(row, 0), key) && is_stored(s, key))) {
        row = sql_next(&s->store, row);
    }
    if (row != NULL) {
        snprintf(name, PATH_MAX, "%s", sql_text(row, 1));
        sqlite3_reset(row);
    }
    return row != NULL;
}

void databases_withdraw_imports(struct sync *s)
{
    char name[PATH_MAX];

    while (sync_keep_alive(s) && find_import_of_stored_file(s, name)) {
        log_notice("the import of %s was interrupted, so the program gets the stored file", name);
        sql_run(&s->store, "SELECT dust_drop(?)", "t", name);
    }
}

/* Sets aside the local copy of a file that has become a database, or was its companion, and has the next cut delete its
 * entry. */
static void void_entry(struct sync *s, struct set_aside *pass, const char *key)
{
    struct location at;

    if (!paths_is_dusts(s, key) && paths_locate(s, key, &at)) {
        if (S_ISREG(at.st.st_mode)) {
            set_aside(s, pass, &at);
        }
        close(at.parent);
    }
    if (!skipped_catch(s, key, SKIP_LEFT)) {
        sql_run(&s->manifest, "REPLACE INTO record(path, is_dirty, is_gone) VALUES(?, 1, 1)", "k", key);
    }
}

void databases_void_entries(struct sync *s)
{
    sqlite3_stmt *row = sql_query(&s->store, "SELECT path FROM temp.dust_databases WHERE state != 'importing'", "");
    char database[KEY_SIZE], key[KEY_SIZE];
    struct set_aside pass = {.n = 0};

    for (; row != NULL; row = sql_next(&s->store, row)) {
        bool is_replicated = paths_key_of(s, sql_text(row, 0), database);

        for (size_t i = 0; is_replicated && i < DATABASE_PARTS; i++) {
            if (is_stored(s, database_part_key(database, i, key))) {
                void_entry(s, &pass, key);
            }
        }
    }
}

/* ---- on any member ---- */

/* The member looks at a blocked database's path again when that is opened. */
void databases_unblock(struct sync *s)
{
    sqlite3_stmt *row = sql_query(&s->store, "SELECT path FROM temp.dust_all_databases WHERE state = 'blocked'", "");
    char key[KEY_SIZE];

    for (; row != NULL && sync_keep_alive(s); row = sql_next(&s->store, row)) {
        const char *path = sql_text(row, 0);
        struct err ignored = {.code = DUST_OK};
        struct sql database;

        if ((is_file_pack(path) || paths_key_of(s, path, key)) && access(path, F_OK) != 0) {
            sync_open_in_member(s->settings, path, SQLITE_OPEN_READWRITE, &database, &ignored);
            sql_close(&database);
        }
    }
}
