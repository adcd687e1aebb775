#include "tools/dust/http/sql/script.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/http/util/keywords.h"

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

/* Finds the parameter for a value of a strict item, or returns 0. */
static int parameter_of(sqlite3_stmt *stmt, const char *name, int after)
{
    for (int i = after + 1; i <= sqlite3_bind_parameter_count(stmt); i++) {
        const char *parameter = sqlite3_bind_parameter_name(stmt, i);

        if (parameter != NULL && (strcmp(name, parameter) == 0 || strcmp(name, parameter + 1) == 0)) {
            return i;
        }
    }
    return 0;
}

/* Binds a named value to its parameters, and notes them in `is_bound`. */
static int bind_by_name(sqlite3_stmt *stmt, const struct value *v, bool *is_bound, char error[HTTP_ERROR_MAX])
{
    int index = parameter_of(stmt, v->name, 0), rc = SQLITE_OK;

    if (index == 0) {
        snprintf(error, HTTP_ERROR_MAX, "the statement has no parameter for the argument \"%.200s\"", v->name);
        return SQLITE_RANGE;
    }
    for (; index != 0 && rc == SQLITE_OK; index = parameter_of(stmt, v->name, index)) {
        rc = bind_value(stmt, index, v);
        is_bound[index - 1] = true;
    }
    return rc;
}

/* Binds the named values of a strict item, after its `n_bound` positional ones. */
static int bind_names(const struct item *item, sqlite3_stmt *stmt, int n_bound, char error[HTTP_ERROR_MAX])
{
    int wanted = sqlite3_bind_parameter_count(stmt), rc = SQLITE_OK;
    bool *is_bound = calloc((size_t)wanted + 1, sizeof *is_bound);

    if (is_bound == NULL) {
        return SQLITE_NOMEM;
    }
    for (size_t i = (size_t)n_bound; i < item->n_values && rc == SQLITE_OK; i++) {
        rc = bind_by_name(stmt, &item->values[i], is_bound, error);
    }
    for (int i = n_bound; i < wanted && rc == SQLITE_OK; i++) {
        const char *name = sqlite3_bind_parameter_name(stmt, i + 1);

        if (!is_bound[i]) {
            snprintf(error, HTTP_ERROR_MAX, "parameter %d of the statement (%.200s) has no argument", i + 1,
                name != NULL ? name : "?");
            rc = SQLITE_RANGE;
        }
    }
    free(is_bound);
    return rc;
}

static int bind_strictly(const struct item *item, sqlite3_stmt *stmt, char error[HTTP_ERROR_MAX])
{
    int wanted = sqlite3_bind_parameter_count(stmt), n = 0, rc = SQLITE_OK;

    for (; (size_t)n < item->n_values && item->values[n].name == NULL && rc == SQLITE_OK; n++) {
        if (n == wanted) {
            snprintf(error, HTTP_ERROR_MAX, "too many arguments: the statement has %d parameters", wanted);
            return SQLITE_RANGE;
        }
        rc = bind_value(stmt, n + 1, &item->values[n]);
    }
    if (rc == SQLITE_OK && (n < wanted || (size_t)n < item->n_values)) {
        rc = bind_names(item, stmt, n, error);
    }
    if (rc != SQLITE_OK && rc != SQLITE_RANGE) {
        snprintf(error, HTTP_ERROR_MAX, "%s", sqlite3_errstr(rc));
    }
    return rc;
}

/* Prepares a statement, and tries again on a freshly read schema if that fails. SQLite reports some errors, such as
 * "index i already exists", without checking that its copy of the schema is current. Another session may have changed
 * the schema since this one was last used. */
static int prepare(struct session *session, const char *sql, int n, sqlite3_stmt **stmt, const char **tail)
{
    int rc = session_prepare(session, sql, n, stmt, tail);

    if (rc != SQLITE_ERROR) {
        return rc;
    }

    /* Without a current schema, "no such table" could be wrong. */
    rc = sqlite3_exec(session_db(session), SQL_LOAD_SCHEMA, NULL, NULL, NULL);
    return (rc & 0xff) == SQLITE_BUSY ? rc : session_prepare(session, sql, n, stmt, tail);
}

/* Gives the script's next statement, reusing a prepared one if the session has it. */
int script_prepare(struct script *s, struct session *session, sqlite3_stmt **stmt, char error[HTTP_ERROR_MAX])
{
    size_t left = s->item->size - (size_t)(s->sql - s->item->sql);
    const char *tail = s->sql + left;
    int rc;

    *stmt = NULL;
    /* SQLite would stop at the NUL, and run "DELETE FROM t" without the WHERE that follows it. */
    if (s->sql == sql_skip_blanks(s->item->sql) && memchr(s->sql, '\0', left) != NULL) {
        snprintf(error, HTTP_ERROR_MAX, SQL_HAS_NUL);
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
    return SQLITE_OK;
}

int script_next(struct script *s, struct session *session, sqlite3_stmt **stmt, char error[HTTP_ERROR_MAX])
{
    int rc = script_prepare(s, session, stmt, error);

    if (rc != SQLITE_OK) {
        return rc;
    }
    rc = s->item->is_strict ? bind_strictly(s->item, *stmt, error) : bind_all(s, *stmt, error);
    if (rc != SQLITE_OK) {
        sqlite3_finalize(*stmt);
        *stmt = NULL;
    }
    return rc;
}
