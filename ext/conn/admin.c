#include "ext/conn/admin.h"

#include <dlfcn.h>
#include <sqlite3ext.h>
#include <stdatomic.h>
#include <strings.h>

#include "ext/conn/lookup.h"
#include "ext/member/open.h"
#include "ext/util/target.h"

static atomic_bool is_loaded_by_program;

void admin_note_load(void)
{
    bool (*is_injecting)(void);

    if (is_loaded_by_program) {
        return;
    }

    /* The libraries of `dust run` define it (tools/dust/run/preload/system_sqlite.c). */
    is_injecting = (bool (*)(void))dlsym(RTLD_DEFAULT, "dust_is_injecting");
    if (is_injecting == NULL || !is_injecting()) {
        is_loaded_by_program = true;
    }
}

void admin_set_up(struct conn *c)
{
    c->is_admin = c->is_admin || is_loaded_by_program;

    /* Otherwise a connection gets the hook only with a member's database, and dust_start() needs none. */
    if (!c->is_admin && !c->hooked && c->lib->api->trace_v2 != NULL) {
        conn_set_hook(c);
        c->hooked = true;
    }
}

/* Decides whether the program's authorizer has turned this PRAGMA into a statement that does nothing. */
static bool is_ignored(struct conn *c, sqlite3_stmt *stmt)
{
    const sqlite3_api_routines *api = c->lib->api;
    sqlite3_stmt *probe = NULL;
    bool ignores;

    /* A member's database answers it. */
    if (layered_file_of(c->lib, c->db, "main") != NULL) {
        return api->column_count(stmt) == 0;
    }

    /* No other database does, so try one of SQLite's that a program has no reason to allow by name. */
    api->prepare_v2(c->db, "PRAGMA cell_size_check", -1, &probe, NULL);
    ignores = api->column_count(probe) == 0;
    api->finalize(probe);
    return ignores;
}

/* If the program's authorizer keeps SQLite from answering, it goes by the PRAGMAs that the member's file has seen. */
bool admin_is_query_only(struct conn *c)
{
    const sqlite3_api_routines *api = c->lib->api;
    const struct dfile *f = lookup_file(c);
    bool inside = c->inside, is_on = f != NULL && f->options.query_only;
    sqlite3_stmt *stmt = NULL;

    c->inside = true;
    if (api->prepare_v2(c->db, "PRAGMA query_only", -1, &stmt, NULL) == SQLITE_OK && api->step(stmt) == SQLITE_ROW) {
        is_on = api->column_int(stmt, 0) != 0;
    }
    api->finalize(stmt);
    c->inside = inside;
    return is_on;
}

bool admin_is_opened_read_only(struct conn *c)
{
    const struct dfile *f = lookup_file(c); /* it may be an attached one */

    return c->lib->api->db_readonly(c->db, "main") == 1 || (f != NULL && f->options.read_only);
}

static bool may_change_cluster(struct conn *c)
{
    return c->is_admin && !admin_is_opened_read_only(c) && !admin_is_query_only(c);
}

void admin_statement(struct conn *c, sqlite3_stmt *stmt, const char *sql)
{
    bool is_attach = may_begin_with(sql, 'A') && begins_with(sql, "ATTACH");
    struct pragma_text pragma;
    int asked;

    /* The end of the statement does not lift this, because SQLite runs it again, unannounced, if the schema has changed. */
    open_restrict_next(is_attach && !may_change_cluster(c));

    if (!pragma_of(sql, &pragma) || strcasecmp(pragma.name, "dust_admin") != 0) {
        return;
    }
    asked = file_pragma_boolean(pragma.value);
    if (asked >= 0 && !is_ignored(c, stmt)) {
        c->is_admin = asked == 1;
    }
}

bool admin_is_on(sqlite3 *db)
{
    const struct conn *c = conn_find(db);

    return c != NULL && c->is_admin;
}

void admin_end(sqlite3 *db)
{
    struct conn *c = conn_find(db);

    if (c != NULL) {
        c->is_admin = false;
    }
}
