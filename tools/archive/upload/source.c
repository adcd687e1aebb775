#include "tools/archive/upload/source.h"

#define PIN_ATTEMPTS 50 /* a checkpoint can make the member forget a version before it is asked about it */

static int failed(sqlite3 **db, struct err *e)
{
    err_set(e, DUST_IO, "cannot read the member's database: %s", sqlite3_errmsg(*db));
    sqlite3_close(*db);
    *db = NULL;
    return DUST_IO;
}

int source_open(const struct archiver_options *o, sqlite3 **db, struct err *e)
{
    static const char settings[] = "PRAGMA dust_consistency = stale; PRAGMA dust_transactions = deferred";

    if (sqlite3_open_v2(o->path, db, SQLITE_OPEN_READWRITE, "dust") != SQLITE_OK ||
        sqlite3_exec(*db, settings, NULL, NULL, NULL) != SQLITE_OK) {
        return failed(db, e);
    }
    return DUST_OK;
}

int source_open_pinned(const struct archiver_options *o, sqlite3 **db, struct pinned *pinned, struct err *e)
{
    int rv = source_open(o, db, e);

    if (rv != DUST_OK) {
        return rv;
    }
    rv = DUST_AGAIN;
    for (unsigned i = 0; i < PIN_ATTEMPTS && rv == DUST_AGAIN; i++) {
        if (sqlite3_exec(*db, i == 0 ? "BEGIN" : "ROLLBACK; BEGIN", NULL, NULL, NULL) != SQLITE_OK ||
            sqlite3_exec(*db, "PRAGMA user_version", NULL, NULL, NULL) != SQLITE_OK) {
            return failed(db, e);
        }
        rv = o->api->describe_snapshot(*db, pinned, e);
    }
    if (rv != DUST_OK) {
        sqlite3_close(*db);
        *db = NULL;
    }
    return rv;
}

bool source_has_leader(const struct archiver_options *o)
{
    sqlite3_stmt *stmt = NULL;
    sqlite3 *db;
    bool yes = source_open(o, &db, NULL) == DUST_OK &&
               sqlite3_prepare_v2(db, "SELECT dust_leader()", -1, &stmt, NULL) == SQLITE_OK &&
               sqlite3_step(stmt) == SQLITE_ROW && sqlite3_column_type(stmt, 0) != SQLITE_NULL;

    sqlite3_finalize(stmt);
    sqlite3_close(db);
    return yes;
}
