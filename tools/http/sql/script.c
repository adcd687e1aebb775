#include "tools/http/sql/script.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "tools/http/util/keywords.h"

struct script script_start(const struct item *item)
{
    return (struct script){.item = item, .sql = sql_skip_blanks(item->sql)};
}

bool script_done(const struct script *s)
{
    return s->sql == s->item->sql + s->item->size;
}

/* Finds the value for a parameter such as :name, or returns NULL. Of two with one name, the last counts. */
static const struct value *named_value(const struct item *item, const char *parameter)
{
    for (size_t i = item->n_values; parameter != NULL && *parameter != '?' && i > 0; i--) {
        const struct value *v = &item->values[i - 1];

        if (v->name != NULL && strcmp(v->name, parameter + 1) == 0) {
            return v;
        }
    }
    return NULL;
}

static const struct value *positional_value(struct script *s)
{
    while (s->next_value < s->item->n_values) {
        const struct value *v = &s->item->values[s->next_value++];

        if (v->name == NULL) {
            return v;
        }
    }
    return NULL;
}

static int bind_value(sqlite3_stmt *stmt, int index, const struct value *v)
{
    switch (v->type) {
    case VALUE_INTEGER:
        return sqlite3_bind_int64(stmt, index, v->integer);
    case VALUE_REAL:
        return sqlite3_bind_double(stmt, index, v->real);
    case VALUE_TEXT:
        return sqlite3_bind_text64(stmt, index, v->bytes, v->size, SQLITE_STATIC, SQLITE_UTF8);
    case VALUE_BLOB:
        return sqlite3_bind_blob64(stmt, index, v->bytes, v->size, SQLITE_STATIC);
    default:
        return SQLITE_OK;
    }
}

/* Binds each parameter of the statement to its named value, or else to the next positional one. */
static int bind_all(struct script *s, sqlite3_stmt *stmt, char error[HTTP_ERROR_MAX])
{
    int wanted = sqlite3_bind_parameter_count(stmt), found = 0;
    bool has_names = false;

    for (size_t i = 0; wanted > 0 && i < s->item->n_values && !has_names; i++) {
        has_names = s->item->values[i].name != NULL;
    }
    for (int i = 1; i <= wanted; i++) {
        const struct value *v = has_names ? named_value(s->item, sqlite3_bind_parameter_name(stmt, i)) : NULL;
        int rc;

        if (v == NULL) {
            v = positional_value(s);
        }
        rc = v != NULL ? bind_value(stmt, i, v) : SQLITE_OK;
        if (rc != SQLITE_OK) {
            snprintf(error, HTTP_ERROR_MAX, "%s", sqlite3_errstr(rc));
            return rc;
        }

        /* Go on after a missing value, so that the error can say how many there were. */
        found += v != NULL;
    }
    if (found < wanted) {
        snprintf(error, HTTP_ERROR_MAX, "not enough args to execute query: want %d got %d", wanted, found);
        return SQLITE_RANGE;
    }
    return SQLITE_OK;
}

/* Prepares a statement, and tries again on a freshly read schema if that fails. SQLite reports some errors, such as
 * "index i already exists", without checking that its copy of the schema is current. Another session may have changed
 * the schema since this one was last used. */
static int prepare(struct session *session, const char *sql, int n, sqlite3_stmt **stmt, const char **tail)
{
    int rc = session_prepare(session, sql, n, stmt, tail);

    if (rc == SQLITE_ERROR) {
        sqlite3_exec(session_db(session), SQL_LOAD_SCHEMA, NULL, NULL, NULL);
        rc = session_prepare(session, sql, n, stmt, tail);
    }
    return rc;
}

/* Gives the script's next statement with its parameters bound, reusing a prepared one if the session has it. */
int script_next(struct script *s, struct session *session, sqlite3_stmt **stmt, char error[HTTP_ERROR_MAX])
{
    size_t left = s->item->size - (size_t)(s->sql - s->item->sql);
    const char *tail = s->sql + left;
    int rc;

    *stmt = NULL;
    /* SQLite would stop at the NUL, and run "DELETE FROM t" without the WHERE that follows it. */
    if (s->sql == sql_skip_blanks(s->item->sql) && memchr(s->sql, '\0', left) != NULL) {
        snprintf(error, HTTP_ERROR_MAX, "the SQL contains a NUL character: send such text as a parameter");
        return SQLITE_ERROR;
    }
    *stmt = session_reuse(session, s->sql);
    /* With the NUL in the length, SQLite makes no copy of the text. */
    rc = *stmt != NULL ? SQLITE_OK : prepare(session, s->sql, left < INT_MAX ? (int)left + 1 : -1, stmt, &tail);
    if (rc != SQLITE_OK) {
        rc = sqlite3_extended_errcode(session_db(session));
        snprintf(error, HTTP_ERROR_MAX, "%s", session_error(session));
        return rc != SQLITE_OK ? rc : SQLITE_ERROR;
    }
    s->sql = sql_skip_blanks(tail);
    rc = bind_all(s, *stmt, error);
    if (rc != SQLITE_OK) {
        sqlite3_finalize(*stmt);
        *stmt = NULL;
    }
    return rc;
}
