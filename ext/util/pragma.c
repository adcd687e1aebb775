#include "ext/util/pragma.h"

#include <sqlite3ext.h>
#include <stddef.h>
#include <string.h>

#include "vfs/format/mark.h"
#include "vfs/format/new_header.h"

int pragma_int(struct sqlite_lib *lib, sqlite3 *db, const char *sql)
{
    const sqlite3_api_routines *api = lib->api;
    sqlite3_stmt *stmt = NULL;
    int n = 0;

    if (api->prepare_v2(db, sql, -1, &stmt, NULL) == SQLITE_OK && api->step(stmt) == SQLITE_ROW) {
        n = api->column_int(stmt, 0);
    }
    api->finalize(stmt);
    return n;
}

int pragma_skip_unknown_definitions(struct sqlite_lib *lib, sqlite3 *db)
{
    /* The setting would hide a damaged or a short file too, so it is made only for this error. */
    if (lib->api->exec(db, "SELECT 1 FROM sqlite_master LIMIT 0", NULL, NULL, NULL) != SQLITE_OK &&
        strstr(lib->api->errmsg(db), "malformed database schema") != NULL) {
        return lib->api->db_config(db, SQLITE_DBCONFIG_WRITABLE_SCHEMA, 1, NULL);
    }
    return SQLITE_OK; /* the caller's own statement meets any other error again */
}

/* Notes in the header of a new database that its page size is only SQLite's default, and not the program's choice. */
static void note_default_size(struct sqlite_lib *lib, sqlite3 *db)
{
    uint8_t header[HEADER_SIZE];
    sqlite3_file *file = NULL;

    if (lib->api->exec(db, "BEGIN EXCLUSIVE", NULL, NULL, NULL) != SQLITE_OK) {
        return;
    }
    lib->api->file_control(db, "main", SQLITE_FCNTL_FILE_POINTER, (void *)&file);
    if (file->pMethods->xRead(file, header, sizeof header, 0) == SQLITE_OK && header_note_default_size(header)) {
        file->pMethods->xWrite(file, header, sizeof header, 0); /* without it, the database merely keeps this size */
    }
    lib->api->exec(db, "ROLLBACK", NULL, NULL, NULL);
}

/* Tries to write the first page through a second connection, and returns whether that is done. A connection that has
 * written the first page accepts no other page size afterwards. So another connection writes it, unless this one has
 * settings for it. */
static bool create_by_other_connection(struct sqlite_lib *lib, sqlite3 *db)
{
    const sqlite3_api_routines *api = lib->api;
    int reserved = -1, size = pragma_int(lib, db, "PRAGMA main.page_size");
    sqlite3 *other = NULL;
    bool done;

    api->file_control(db, "main", SQLITE_FCNTL_RESERVE_BYTES, &reserved);
    done = reserved <= 0 &&
           api->open_v2(api->db_filename(db, "main"), &other, SQLITE_OPEN_READWRITE | SQLITE_OPEN_PRIVATECACHE,
               lib->base->zName) == SQLITE_OK &&
           pragma_int(lib, other, "PRAGMA main.page_size") == size &&
           api->exec(other, "BEGIN IMMEDIATE; COMMIT", NULL, NULL, NULL) == SQLITE_OK;
    if (done && size != DEFAULT_PAGE_SIZE) {
        note_default_size(lib, other);
    }
    api->close(other);
    return done;
}

int pragma_create_first_page(struct sqlite_lib *lib, sqlite3 *db)
{
    const sqlite3_api_routines *api = lib->api;
    sqlite3_stmt *stmt = NULL;
    int rc = api->prepare_v2(db, "PRAGMA main.page_count", -1, &stmt, NULL);
    bool empty = rc == SQLITE_OK && api->step(stmt) == SQLITE_ROW && api->column_int(stmt, 0) == 0;

    rc = api->finalize(stmt);
    if (rc != SQLITE_OK || !empty || create_by_other_connection(lib, db)) {
        return rc;
    }

    /* Setting a field of the header makes SQLite write the page, although the value stays the same. */
    return api->exec(db, "PRAGMA main.user_version=0", NULL, NULL, NULL);
}

static void set_pragma(struct sqlite_lib *lib, sqlite3 *db, const char *name, const char *mode)
{
    char *sql = lib->api->mprintf("PRAGMA \"%w\".%s", name, mode);

    if (sql != NULL) {
        pragma_int(lib, db, sql);
    }
    lib->api->free(sql);
}

void pragma_normal_locking(struct sqlite_lib *lib, sqlite3 *db, const char *name)
{
    set_pragma(lib, db, name, "locking_mode=NORMAL");
}

void pragma_begin_read(struct sqlite_lib *lib, sqlite3 *db, const char *name)
{
    set_pragma(lib, db, name, "schema_version");
}

void pragma_enable_journal(struct sqlite_lib *lib, sqlite3 *db, const char *name)
{
    set_pragma(lib, db, name, "journal_mode=DELETE");
}
