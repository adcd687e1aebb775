#include "tools/dust/cli/query.h"

#include <stddef.h>
#include <string.h>

#include "tools/dust/common/any_schema.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/text.h"

int exit_code(int rc)
{
    switch (rc & 0xff) {
    case SQLITE_OK:
    case SQLITE_ROW:
    case SQLITE_DONE:
        return EXIT_OK;
    case SQLITE_BUSY:
    case SQLITE_LOCKED:
        return EXIT_BUSY;
    default:
        return rc == SQLITE_IOERR_COMMIT_ATOMIC ? EXIT_UNKNOWN : EXIT_FAILED;
    }
}

/* What dust has to say about a connection's last failure; SQLite's own words say little. It is asked at a level at
 * which nothing has to be confirmed: the failure may be that nothing can be. */
static char *reason(sqlite3 *db)
{
    char *level = one_text(db, "PRAGMA dust_consistency", NULL), *why, *back;

    sqlite3_exec(db, STALE, NULL, NULL, NULL);
    why = one_text(db, "SELECT value FROM temp.dust_status WHERE name = 'connection_error'", NULL);
    back = level != NULL ? sqlite3_mprintf("PRAGMA dust_consistency = %s", level) : NULL;
    if (back != NULL) {
        sqlite3_exec(db, back, NULL, NULL, NULL);
    }
    sqlite3_free(back);
    sqlite3_free(level);
    return why;
}

bool complain_of_key_file(const char *failure)
{
    static const char option[] = "keyfile: ";

    if (failure == NULL || strncmp(failure, option, strlen(option)) != 0) {
        return false;
    }
    log_notice("cannot use the cluster key: %s. Check --keyfile (DUST_KEYFILE)", failure + strlen(option));
    return true;
}

/* Prints the connection's last error with its cause, and returns the exit code for it. */
static int complain_with_cause(sqlite3 *db, const char *what, bool is_open)
{
    int rc = sqlite3_extended_errcode(db);
    char *said = sqlite3_mprintf("%s", sqlite3_errmsg(db)), *why = NULL;

    /* SQLite has only a fixed text for these errors, so ask dust for the cause. */
    if (is_open && ((rc & 0xff) == SQLITE_BUSY || (rc & 0xff) == SQLITE_READONLY || rc == SQLITE_CANTOPEN ||
                       rc == SQLITE_IOERR_COMMIT_ATOMIC)) {
        why = reason(db);
    }
    strip_extension_prefix(said);
    strip_extension_prefix(why);
    if (what == NULL || !complain_of_key_file(said)) {
        log_notice("%s%s%s%s%s", what != NULL ? what : "", what != NULL ? ": " : "",
            said != NULL ? said : "out of memory", why != NULL ? ": " : "", why != NULL ? why : "");
    }
    if (rc == SQLITE_CORRUPT_INDEX || (said != NULL && schema_is_unknown_to(said))) {
        log_notice(OWN_SQLITE_ADVICE, sqlite3_libversion());
    }
    if (rc == SQLITE_IOERR_COMMIT_ATOMIC) {
        log_notice("the transaction may or may not have committed. Before you retry it, run "
                   "`SELECT dust_outcome('ID')` with the id shown above");
    }
    sqlite3_free(said);
    sqlite3_free(why);
    return exit_code(rc);
}

int complain_sql(sqlite3 *db, const char *what)
{
    return complain_with_cause(db, what, true);
}

int complain_open(sqlite3 *db, const char *what)
{
    return db != NULL ? complain_with_cause(db, what, false) : complain(EXIT_FAILED, "out of memory");
}

char *one_text(sqlite3 *db, const char *sql, const char *arg)
{
    sqlite3_stmt *stmt = NULL;
    const unsigned char *v = statement_start(db, sql, arg, &stmt) == SQLITE_ROW ? sqlite3_column_text(stmt, 0) : NULL;
    char *text = v != NULL ? sqlite3_mprintf("%s", v) : NULL;

    sqlite3_finalize(stmt);
    return text;
}

int print_answer(sqlite3 *db, const char *sql, const char *arg)
{
    char *text = one_text(db, sql, arg);

    if (text == NULL) {
        return complain_sql(db, NULL);
    }
    print_line("%s", text);
    sqlite3_free(text);
    return EXIT_OK;
}
