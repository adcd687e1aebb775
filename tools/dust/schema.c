#include "tools/dust/schema.h"

#include <string.h>

#include "tools/common/complain.h"

#define MALFORMED "malformed database schema"

void schema_ignore_errors(sqlite3 *db)
{
    sqlite3_db_config(db, SQLITE_DBCONFIG_WRITABLE_SCHEMA, 1, NULL);
}

void schema_warn_of_errors(sqlite3 *db, const char *path)
{
    if (sqlite3_exec(db, "PRAGMA writable_schema = RESET; SELECT 1 FROM sqlite_master LIMIT 0", NULL, NULL, NULL) !=
            SQLITE_OK &&
        strncmp(sqlite3_errmsg(db), MALFORMED, strlen(MALFORMED)) == 0) {
        log_notice(
            "%s: SQLite %s cannot use this database: %s. Change that definition with the SQLite that wrote it, or load "
            "a backup",
            path, sqlite3_libversion(), sqlite3_errmsg(db));
    }
    schema_ignore_errors(db);
}
