#include "tools/http/sandbox.h"

#include <stddef.h>
#include <strings.h>

static bool is_one_of(const char *name, const char *const *list)
{
    while (*list != NULL && (name == NULL || strcasecmp(name, *list) != 0)) {
        list++;
    }
    return *list != NULL;
}

static bool is_dusts(const char *name)
{
    return strncasecmp(name, "dust_", 5) == 0;
}

/* dust's functions are refused unless they are listed, so a new one is safe from the start. */
static const char *check_function(const struct sandbox *box, const char *name)
{
    static const char *const native_code[] = {"load_extension", "fts3_tokenizer", NULL};
    static const char *const harmless[] = {"dust_version", "dust_id", "dust_role", "dust_leader", "dust_head",
        "dust_index", "dust_status", "dust_wait", NULL};

    if (is_one_of(name, native_code)) {
        return "SQL over HTTP cannot load code";
    }
    if (!is_dusts(name) || is_one_of(name, harmless) || (box->may_write && strcasecmp(name, "dust_outcome") == 0)) {
        return NULL;
    }
    return "SQL over HTTP cannot administer the cluster or name files. Use the `dust` command, or a route such as "
           "/remove or /db/backup";
}

static const char *check_pragma(struct sandbox *box, const char *name, const char *argument)
{
    static const char *const questions[] = {"table_info", "table_xinfo", "table_list", "index_info", "index_xinfo",
        "index_list", "foreign_key_list", "foreign_key_check", "integrity_check", "quick_check", NULL};
    static const char *const fixed[] = {"temp_store_directory", "data_store_directory", "lock_proxy_file",
        "soft_heap_limit", "hard_heap_limit", "threads", "query_only", "schema_version", "busy_timeout", NULL};

    if (argument == NULL || is_one_of(name, questions)) {
        return NULL;
    }
    if (is_one_of(name, fixed) || is_dusts(name)) {
        return "this PRAGMA cannot be set over HTTP";
    }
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

/* A running VACUUM attaches a temporary database, whose name is empty. VACUUM INTO attaches the file that it names. */
static const char *check_attach(struct sandbox *box, const char *file)
{
    if (box->may_write && file != NULL && file[0] == '\0' && statement_is_running(box->db)) {
        box->changed = true;
        return NULL;
    }
    return "SQL over HTTP cannot open other files. Use /db/backup for a copy of the database";
}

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
        refusal = check_function(box, second);
    } else if (action == SQLITE_PRAGMA) {
        refusal = check_pragma(box, first, second);
    } else if (action == SQLITE_ATTACH) {
        refusal = check_attach(box, first);
    } else if (action != SQLITE_READ && schema != NULL && strcasecmp(schema, "main") != 0) {
        box->changed = true; /* whatever creates a temporary object inserts into the schema table of "temp" */
    }
    box->refusal = refusal != NULL ? refusal : box->refusal;
    return refusal != NULL ? SQLITE_DENY : SQLITE_OK;
}

int sandbox_enter(struct sandbox *box, sqlite3 *db, bool may_write)
{
    int rc = sqlite3_db_config(db, SQLITE_DBCONFIG_DEFENSIVE, 1, NULL);

    *box = (struct sandbox){.db = db, .may_write = may_write};
    if (rc == SQLITE_OK) {
        rc = sqlite3_db_config(db, SQLITE_DBCONFIG_ENABLE_LOAD_EXTENSION, 0, NULL);
    }
    if (rc == SQLITE_OK && !may_write) {
        rc = sqlite3_exec(db, "PRAGMA query_only = 1", NULL, NULL, NULL);
    }
    return rc == SQLITE_OK ? sqlite3_set_authorizer(db, authorize, box) : rc;
}
