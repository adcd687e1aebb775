/* SQLITE_DIRECTONLY is not enough. It does not cover temporary objects, the statements that a virtual table builds from
 * its arguments, or a schema that was read before dust was loaded. SQLite 3.40 also ignores it in a CHECK.
 *
 * SQLite does not tell a function which statement calls it, so every unfinished statement of the connection is a
 * suspect. The call is allowed if none of them uses a table. Otherwise both of these must hold:
 *
 * - No statement is running inside another one, as those of a virtual table do.
 * - No statement has a call beyond those in its text. To find out, it is compiled again without those, and EXPLAIN
 *   shows what is left. That includes whatever SQLite adds from the schema: defaults, constraints, generated columns,
 *   indexes, views, triggers and foreign key actions.
 *
 * It uses neither the authorizer nor the trace hook, which belong to the program. If in doubt, it refuses. */
#include "ext/sql/caller.h"

#include <sqlite3ext.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "ext/sql/powers.h"
#include "ext/util/target.h"

/* It takes any number of arguments. The sign makes it a syntax error where the name was a table's. */
#define STAND_IN " +char"
#define EXPLAIN "EXPLAIN "

enum { EXPLAIN_OPCODE = 1, EXPLAIN_P4 = 5 };

static bool is_name(struct token t, const char *name)
{
    size_t quotes = t.n > 2 && strchr("\"`[", t.at[0]) != NULL;

    return t.n == strlen(name) + 2 * quotes && strncasecmp(t.at + quotes, name, strlen(name)) == 0;
}

/* Decides from its text whether a statement can run SQL that is stored in the schema. */
static bool may_reach_stored_sql(const char *sql)
{
    struct token t = first_token(&sql);

    if (is_name(t, "PRAGMA")) { /* many take effect when they are compiled, so they must not be compiled again */
        return strcasestr(sql, "integrity_check") != NULL || strcasestr(sql, "quick_check") != NULL ||
               strcasestr(sql, "foreign_key_check") != NULL;
    }
    if (!is_name(t, "SELECT") && !is_name(t, "VALUES")) {
        return !is_name(t, "EXPLAIN");
    }

    /* A query can name a table only after FROM or IN. */
    while (t.n != 0 && !is_name(t, "FROM") && !is_name(t, "IN")) {
        t = next_token(&sql);
    }
    return t.n != 0;
}

/* Returns the EXPLAIN of `sql` with a stand-in for each call of `name`, to be freed. NULL if memory runs out. */
static char *explain_without(const char *sql, const char *name)
{
    char *text = malloc(sizeof EXPLAIN + strlen(sql)), *end; /* the stand-in is shorter than any of the names */
    struct token t = first_token(&sql);
    const char *copied = t.at;

    if (text == NULL) {
        return NULL;
    }
    end = stpcpy(text, EXPLAIN);
    while (t.n != 0) {
        struct token next = next_token(&sql);

        if (*next.at == '(' && is_name(t, name)) {
            end = stpcpy(mempcpy(end, copied, (size_t)(t.at - copied)), STAND_IN);
            copied = t.at + t.n;
        }
        t = next;
    }
    memcpy(end, copied, strlen(copied) + 1);
    return text;
}

/* The opcode is Function or PureFunc, and its operand is like "dust_remove(1)". */
static bool is_call(const char *opcode, const char *operand, const char *name)
{
    return strstr(opcode, "Func") != NULL && strncmp(operand, name, strlen(name)) == 0 && operand[strlen(name)] == '(';
}

/* Returns SQLITE_ROW if the listing has a call of `name`, SQLITE_DONE if it has none, or an error code. */
static int find_call(const sqlite3_api_routines *api, sqlite3_stmt *listing, const char *name)
{
    int rc;

    while ((rc = api->step(listing)) == SQLITE_ROW) {
        bool has_operand = api->column_type(listing, EXPLAIN_P4) != SQLITE_NULL;
        const char *opcode = (const char *)api->column_text(listing, EXPLAIN_OPCODE);
        const char *operand = has_operand ? (const char *)api->column_text(listing, EXPLAIN_P4) : "";

        if (opcode == NULL || operand == NULL) {
            return SQLITE_NOMEM;
        }
        if (is_call(opcode, operand, name)) {
            break;
        }
    }
    return rc;
}

static int refuse(struct err *e, const char *name, const char *why, const char *detail)
{
    return err_set(e, DUST_MISUSE,
        "%s() can be called only from the program's own statement, but %s%s. Remove the call from the schema, or run "
        "SELECT %s(...) by itself",
        name, why, detail, name);
}

/* For a statement of dust's own that has failed. */
static int cannot_tell(const struct conn *c, int rc, const char *name, struct err *e)
{
    if ((rc & 0xff) == SQLITE_NOMEM) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    if ((rc & 0xff) == SQLITE_INTERRUPT) {
        return err_set(e, DUST_INTERRUPTED, "interrupted");
    }
    return refuse(e, name, "an unfinished statement cannot be checked for stored calls: ", c->lib->api->errmsg(c->db));
}

/* Refuses if the compiled statement calls `name` although the calls in its own text have been removed. */
static int check_statement(const struct conn *c, const char *sql, const char *name, struct err *e)
{
    const sqlite3_api_routines *api = c->lib->api;
    char *explain = explain_without(sql, name);
    sqlite3_stmt *listing = NULL;
    int rc = explain != NULL ? api->prepare_v2(c->db, explain, -1, &listing, NULL) : SQLITE_NOMEM, rv = DUST_OK;

    if (rc == SQLITE_OK) {
        rc = find_call(api, listing, name);
    }
    if (rc == SQLITE_ROW) {
        rv = refuse(e, name, "a table's definition, an index, a view or a trigger calls it", "");
    } else if (rc != SQLITE_DONE) {
        rv = cannot_tell(c, rc, name, e);
    }
    api->finalize(listing);
    free(explain);
    return rv;
}

/* Refuses if a statement is running inside another one. While one statement runs inside another, sqlite3_expanded_sql()
 * turns any text into a comment, as the trace hook gets it. A statement that has only been left between two rows does
 * not count. Without tracing there is no text at all. */
static int check_not_nested(const struct conn *c, const char *name, struct err *e)
{
    const sqlite3_api_routines *api = c->lib->api;
    sqlite3_stmt *probe = NULL;
    int rc = api->prepare_v2(c->db, "SELECT 1", -1, &probe, NULL), rv = DUST_OK;
    char *text = rc == SQLITE_OK && api->expanded_sql != NULL ? api->expanded_sql(probe) : NULL;

    if (rc != SQLITE_OK) {
        rv = cannot_tell(c, rc, name, e);
    } else if (text == NULL) {
        rv = refuse(e, name, "another statement is unfinished", "");
    } else if (text[0] == '-') {
        rv = refuse(e, name, "this one runs inside another, as those of a virtual table do", "");
    }
    api->free(text);
    api->finalize(probe);
    return rv;
}

/* Checks each unfinished statement of the connection, since any of them may be the caller. */
static int check_unfinished(const struct conn *c, const char *name, struct err *e)
{
    const sqlite3_api_routines *api = c->lib->api;
    unsigned unfinished = 0;
    bool uses_tables = false;
    int rv = DUST_OK;

    for (sqlite3_stmt *s = api->next_stmt(c->db, NULL); s != NULL && rv == DUST_OK; s = api->next_stmt(c->db, s)) {
        const char *sql = api->stmt_busy(s) ? api->sql(s) : NULL; /* an open blob has no text, and calls nothing */

        unfinished += sql != NULL;
        if (sql != NULL && may_reach_stored_sql(sql)) {
            uses_tables = true;
            rv = check_statement(c, sql, name, e);
        }
    }

    /* Nesting takes at least two statements, one of which uses a table. */
    return rv == DUST_OK && uses_tables && unfinished > 1 ? check_not_nested(c, name, e) : rv;
}

int caller_check(struct conn *c, const char *name, struct err *e)
{
    bool inside = c->inside;
    int rv;

    if (powers_only_informs(name)) {
        return DUST_OK;
    }
    c->inside = true;
    rv = check_unfinished(c, name, e);
    c->inside = inside;
    return rv;
}
