#include "tools/dust/http/sql/sandbox.h"

#include <stddef.h>
#include <string.h>
#include <strings.h>

#include "tools/dust/http/sql/functions.h"
#include "tools/dust/http/util/keywords.h"
#include "vfs/util/text_match.h"

/* Refuses an ALTER TABLE whose text calls a refused function. ADD COLUMN accepts a function that the connection does
 * not have. But a connection that has it would then find a call that is not allowed there, and take the whole schema
 * for malformed. */
static const char *check_alter(const struct sandbox *box)
{
    const char *sql = sql_skip_blanks(box->compiling != NULL ? box->compiling : ""), *name, *refusal = NULL;
    size_t size;

    while (refusal == NULL && (name = sql_next_call(&sql, &size)) != NULL) {
        refusal = function_refusal(name, size, false);
    }
    return refusal;
}

/* Returns why a PRAGMA is refused, or NULL if it may run. */
static const char *check_pragma(struct sandbox *box, const char *name, const char *argument)
{
    static const char *const questions[] = {"table_info", "table_xinfo", "table_list", "index_info", "index_xinfo",
        "index_list", "foreign_key_list", "foreign_key_check", "integrity_check", "quick_check", NULL};
    static const char *const fixed[] = {"temp_store_directory", "data_store_directory", "lock_proxy_file",
        "soft_heap_limit", "hard_heap_limit", "threads", "query_only", "schema_version", "busy_timeout", NULL};

    /* These set nothing: their argument, if any, only says what to look at. */
    if (argument == NULL || one_of(name, questions)) {
        return NULL;
    }
    if (one_of(name, fixed) || has_prefix_any_case(name, "dust_")) {
        return "this PRAGMA cannot be set over HTTP";
    }

    /* Any other setting is allowed, but must not reach the next request. */
    box->changed = true;
    return NULL;
}

static bool statement_is_running(sqlite3 *db)
{
    sqlite3_stmt *stmt = sqlite3_next_stmt(db, NULL);

    while (stmt != NULL && !sqlite3_stmt_busy(stmt)) {
        stmt = sqlite3_next_stmt(db, stmt);
    }
    return stmt != NULL;
}

/* Refuses every ATTACH but that of a plain VACUUM. A running VACUUM attaches a temporary database, whose name is empty.
 * VACUUM INTO attaches the file that it names. */
static const char *check_attach(struct sandbox *box, const char *file)
{
    if (box->may_write && file != NULL && file[0] == '\0' && statement_is_running(box->db)) {
        box->changed = true;
        return NULL;
    }
    return "SQL over HTTP cannot open other files. Use /db/backup for a copy of the database";
}

/* SQLite's authorizer: denies what a client must not do, and notes what it leaves in the connection. */
static int authorize(
    void *ctx, int action, const char *first, const char *second, const char *schema, const char *trigger)
{
    struct sandbox *box = ctx;
    const char *refusal = NULL;

    (void)trigger;
    if (box->suspended) {
        return SQLITE_OK;
    }
    if (action == SQLITE_FUNCTION) {
        refusal = function_refusal(second, strlen(second), box->may_write);
    } else if (action == SQLITE_ALTER_TABLE) {
        refusal = check_alter(box);
    } else if (action == SQLITE_PRAGMA) {
        refusal = check_pragma(box, first, second);
    } else if (action == SQLITE_ATTACH) {
        refusal = check_attach(box, first);
    } else if (action != SQLITE_READ && schema != NULL && strcasecmp(schema, "main") != 0) {
        box->changed = true; /* whatever creates a temporary object inserts into the schema table of "temp" */
    }

    /* SQLite may ask again after a denial, and an action that is allowed must not erase the reason. */
    box->refusal = refusal != NULL ? refusal : box->refusal;
    return refusal != NULL ? SQLITE_DENY : SQLITE_OK;
}

int sandbox_enter(struct sandbox *box, sqlite3 *db, bool may_write)
{
    int rc = sqlite3_db_config(db, SQLITE_DBCONFIG_DEFENSIVE, 1, NULL);

    *box = (struct sandbox){.db = db, .may_write = may_write};
    if (rc == SQLITE_OK && !may_write) {
        rc = sqlite3_exec(db, "PRAGMA query_only = 1", NULL, NULL, NULL);
    }
    return rc == SQLITE_OK ? sqlite3_set_authorizer(db, authorize, box) : rc;
}
