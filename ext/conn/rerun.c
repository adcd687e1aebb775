#include "ext/conn/rerun.h"

#include <ctype.h>
#include <sodium.h>
#include <sqlite3ext.h>
#include <stdlib.h>
#include <string.h>

#define ROWS_MAX_BYTES 32768u
#define ROWS_FIRST_BYTES 256u
#define VALUE_HEAD_BYTES 5u
#define PARAMETERS_MAX 100

enum { EXPLAIN_OPCODE = 1, EXPLAIN_P4 = 5 }; /* columns of an EXPLAIN listing */

/* ---- rows ---- */

struct value {
    uint8_t head[VALUE_HEAD_BYTES];
    uint8_t number[8];
    const void *bytes; /* NULL: out of memory */
    uint32_t n;
};

/* Encodes one column of the current row as a head, with its type and length, and its bytes. */
static void read_value(const sqlite3_api_routines *api, sqlite3_stmt *stmt, int column, struct value *v)
{
    int type = api->column_type(stmt, column);

    *v = (struct value){.head = {(uint8_t)type}, .bytes = v->number};
    if (type == SQLITE_INTEGER) {
        memcpy(v->number, &(sqlite3_int64){api->column_int64(stmt, column)}, v->n = sizeof v->number);
    } else if (type == SQLITE_FLOAT) {
        memcpy(v->number, &(double){api->column_double(stmt, column)}, v->n = sizeof v->number);
    } else if (type != SQLITE_NULL) {
        const void *bytes = api->column_blob(stmt, column);

        v->n = (uint32_t)api->column_bytes(stmt, column);

        /* SQLite returns NULL for an empty BLOB, which must not be taken for a lack of memory. */
        v->bytes = v->n == 0 ? v->number : type == SQLITE_TEXT ? api->column_text(stmt, column) : bytes;
    }
    memcpy(v->head + 1, &v->n, sizeof v->n);
}

/* Adds bytes to the recorded rows. False: they would exceed ROWS_MAX_BYTES, or memory has run out. */
static bool append(struct rerun *r, const void *bytes, size_t n)
{
    if (bytes == NULL || n > ROWS_MAX_BYTES - r->n_bytes) {
        return false;
    }
    if (r->rows == NULL || r->n_bytes + n > r->capacity) {
        size_t capacity = 2 * (r->n_bytes + n) + ROWS_FIRST_BYTES;
        uint8_t *rows = realloc(r->rows, capacity);

        if (rows == NULL) {
            return false;
        }
        r->rows = rows;
        r->capacity = capacity;
    }
    memcpy(r->rows + r->n_bytes, bytes, n);
    r->n_bytes += n;
    return true;
}

void rerun_begin(struct sqlite_lib *lib, struct rerun *r, sqlite3_stmt *stmt)
{
    *r = (struct rerun){.sql = lib->api->mprintf("%s", lib->api->sql(stmt)), .expanded = lib->api->expanded_sql(stmt)};
    if (r->sql == NULL || r->expanded == NULL) {
        rerun_forget(lib, r);
    }
}

/* Discards the record if the program has used the connection since the last row. Between two rows the program may have
 * read something that no hook shows, such as that a BLOB does not exist. Then the connection's last result is no longer
 * the row. */
static void forget_if_disturbed(struct sqlite_lib *lib, struct rerun *r, sqlite3_stmt *stmt)
{
    if (r->n_bytes > 0 && lib->api->errcode(lib->api->db_handle(stmt)) != SQLITE_ROW) {
        rerun_forget(lib, r);
    }
}

void rerun_row(struct sqlite_lib *lib, struct rerun *r, sqlite3_stmt *stmt)
{
    int columns;

    forget_if_disturbed(lib, r, stmt);
    columns = r->sql != NULL ? lib->api->column_count(stmt) : 0;
    for (int i = 0; i < columns; i++) {
        struct value v;

        read_value(lib->api, stmt, i, &v);
        if (!append(r, v.head, sizeof v.head) || !append(r, v.bytes, v.n)) {
            rerun_forget(lib, r);
            return;
        }
    }
}

/* Copies the values of the query's parameters. SQLite cannot read them back, so they are lent to a statement that
 * returns them. That is safe only when the query has just run to its end: a running one could be aborted, and by the
 * time of a reset the program may have freed them. */
static void copy_parameters(const sqlite3_api_routines *api, struct rerun *r, sqlite3_stmt *stmt)
{
    char sql[sizeof "SELECT ?" + 2 * (size_t)PARAMETERS_MAX] = "SELECT ?";
    int n = api->bind_parameter_count(stmt);
    sqlite3_stmt *echo = NULL;

    if (api->transfer_bindings == NULL || n == 0 || n > PARAMETERS_MAX) {
        return;
    }
    for (size_t i = 1, at = strlen(sql); i < (size_t)n; i++, at += 2) {
        memcpy(sql + at, ",?", sizeof ",?");
    }
    r->values = (sqlite3_value **)calloc((size_t)n, sizeof(sqlite3_value *));
    if (r->values != NULL && api->prepare_v2(api->db_handle(stmt), sql, -1, &echo, NULL) == SQLITE_OK &&
        api->transfer_bindings(stmt, echo) == SQLITE_OK) {
        bool has_row = api->step(echo) == SQLITE_ROW;

        while (has_row && r->n_values < n &&
               (r->values[r->n_values] = api->value_dup(api->column_value(echo, r->n_values))) != NULL) {
            r->n_values++;
        }

        /* Give the bindings back, because the program may run its statement again without binding them. */
        api->reset(echo);
        api->transfer_bindings(echo, stmt);
    }
    api->finalize(echo);
}

void rerun_end(struct sqlite_lib *lib, struct rerun *r, sqlite3_stmt *stmt)
{
    forget_if_disturbed(lib, r, stmt);
    r->is_whole = !lib->api->stmt_busy(stmt);

    /* Without a quote in the expanded text, no parameter is a TEXT, and the text is enough. */
    if (r->is_whole && r->expanded != NULL && strchr(r->expanded, '\'') != NULL) {
        copy_parameters(lib->api, r, stmt);
    }
}

void rerun_forget(struct sqlite_lib *lib, struct rerun *r)
{
    lib->api->free(r->sql);
    lib->api->free(r->expanded);
    for (int i = 0; i < r->n_values; i++) {
        lib->api->value_free(r->values[i]);
    }
    free((void *)r->values);
    free(r->rows);
    memset(r, 0, sizeof *r);
}

/* Moves *at past these bytes if the recorded rows continue with them. */
static bool skip_equal(const struct rerun *r, size_t *at, const void *bytes, size_t n)
{
    if (bytes == NULL || n > r->n_bytes - *at || memcmp(r->rows + *at, bytes, n) != 0) {
        return false;
    }
    *at += n;
    return true;
}

/* Runs the query again, and compares each value with the recorded one, byte for byte. */
bool rerun_gives_same_rows(struct sqlite_lib *lib, const struct rerun *r, sqlite3_stmt *stmt)
{
    size_t at = 0;

    while (at < r->n_bytes) {
        if (lib->api->step(stmt) != SQLITE_ROW) {
            return false;
        }
        for (int i = 0; i < lib->api->column_count(stmt); i++) {
            struct value v;

            read_value(lib->api, stmt, i, &v);
            if (!skip_equal(r, &at, v.head, sizeof v.head) || !skip_equal(r, &at, v.bytes, v.n)) {
                return false;
            }
        }
    }

    /* Further rows matter only if the program has seen that there were none. */
    return !r->is_whole || lib->api->step(stmt) == SQLITE_DONE;
}

/* ---- parameters ---- */

static bool bind_blob(const sqlite3_api_routines *api, sqlite3_stmt *stmt, int index, const char *hex, size_t n_hex)
{
    uint8_t *bytes = api->malloc64(n_hex / 2 + 1);
    size_t n = 0;

    if (bytes == NULL || sodium_hex2bin(bytes, n_hex / 2 + 1, hex, n_hex, NULL, &n, NULL) != 0) {
        api->free(bytes);
        return false;
    }
    return api->bind_blob64(stmt, index, bytes, n, api->free) == SQLITE_OK;
}

/* Binds the literal at `text`, and returns what follows it. NULL: it is of another type. */
static const char *bind_literal(const sqlite3_api_routines *api, sqlite3_stmt *stmt, int index, const char *text)
{
    char *end;
    long long number = strtoll(text, &end, 10);

    if (end != text) {
        return api->bind_int64(stmt, index, number) == SQLITE_OK ? end : NULL;
    }
    if (strncmp(text, "x'", 2) == 0) {
        size_t n = strcspn(text + 2, "'");

        return text[2 + n] == '\'' && bind_blob(api, stmt, index, text + 2, n) ? text + n + 3 : NULL;
    }
    return strncmp(text, "NULL", 4) == 0 ? text + 4 : NULL;
}

/* The index of the parameter at *sql, which moves past it; 0 if there is none. `last`: the highest one so far. */
static int take_parameter(const sqlite3_api_routines *api, sqlite3_stmt *stmt, const char **sql, int last)
{
    const char *begin = *sql, *end = begin + 1;
    char *name;
    int index;

    if (*begin == '\0' || strchr("?:@$", *begin) == NULL) {
        return 0;
    }
    while (*begin == '?' ? isdigit((unsigned char)*end) : isalnum((unsigned char)*end) || *end == '_') {
        end++;
    }
    *sql = end;
    if (end == begin + 1) {
        /* Versions of SQLite differ in how they expand a plain ? among other forms. */
        return *begin == '?' && api->bind_parameter_name(stmt, last + 1) == NULL &&
                       (last == 0 || api->bind_parameter_name(stmt, last) == NULL)
                   ? last + 1
                   : 0;
    }
    name = api->mprintf("%.*s", (int)(end - begin), begin);
    index = name != NULL ? api->bind_parameter_index(stmt, name) : 0;
    api->free(name);
    return index;
}

/* Recovers the parameters from the expanded text, and binds them. False: one of them is not known exactly. */
static bool bind_parameters(const sqlite3_api_routines *api, sqlite3_stmt *stmt, const struct rerun *r)
{
    const char *sql = r->sql, *expanded = r->expanded;
    char *again;
    bool is_same;

    /* The two texts differ only at the parameters, and no literal begins as a parameter does. */
    for (int last = 0; expanded != NULL && (*sql != '\0' || *expanded != '\0');) {
        if (*sql == *expanded) {
            sql++;
            expanded++;
        } else {
            int index = take_parameter(api, stmt, &sql, last);

            expanded = index != 0 ? bind_literal(api, stmt, index, expanded) : NULL;
            last = index > last ? index : last;
        }
    }

    /* As a check, SQLite's expansion of the new bindings has to give the recorded text. */
    again = expanded != NULL ? api->expanded_sql(stmt) : NULL;
    is_same = again != NULL && strcmp(again, r->expanded) == 0;
    api->free(again);
    return is_same;
}

static bool bind_copies(const sqlite3_api_routines *api, sqlite3_stmt *stmt, const struct rerun *r)
{
    bool is_bound = r->n_values == api->bind_parameter_count(stmt);

    for (int i = 0; i < r->n_values && is_bound; i++) {
        is_bound = api->bind_value(stmt, i + 1, r->values[i]) == SQLITE_OK;
    }
    return is_bound;
}

/* ---- what the query does ---- */

static bool begins_with(const char *text, const char *start)
{
    return strncmp(text, start, strlen(start)) == 0;
}

/* Is this instruction of an EXPLAIN listing safe to run twice? A call of a function or a use of a virtual table is not,
 * except for the plain aggregates. */
static bool is_harmless(const char *opcode, const char *operand)
{
    static const char *const aggregates[] = {"count(", "min(", "max(", "sum(", "total(", "avg("};

    if (opcode == NULL || begins_with(opcode, "Function") || begins_with(opcode, "PureFunc") ||
        strcmp(opcode, "VOpen") == 0) {
        return false;
    }
    for (size_t i = 0; operand != NULL && i < sizeof aggregates / sizeof aggregates[0]; i++) {
        if (begins_with(operand, aggregates[i])) {
            return true;
        }
    }
    return !begins_with(opcode, "Agg");
}

/* Does the query compile to harmless instructions only? */
static bool has_no_effects(const sqlite3_api_routines *api, sqlite3 *db, const char *sql)
{
    char *explain = api->mprintf("EXPLAIN %s", sql);
    sqlite3_stmt *steps = NULL;
    int rc = explain != NULL ? api->prepare_v2(db, explain, -1, &steps, NULL) : SQLITE_NOMEM;

    if (rc == SQLITE_OK) {
        while (
            (rc = api->step(steps)) == SQLITE_ROW && is_harmless((const char *)api->column_text(steps, EXPLAIN_OPCODE),
                                                         (const char *)api->column_text(steps, EXPLAIN_P4))) {
        }
    }
    api->finalize(steps);
    api->free(explain);
    return rc == SQLITE_DONE;
}

sqlite3_stmt *rerun_prepare(struct sqlite_lib *lib, sqlite3 *db, const struct rerun *r)
{
    sqlite3_stmt *stmt = NULL;

    if (r->sql != NULL && lib->api->prepare_v2(db, r->sql, -1, &stmt, NULL) == SQLITE_OK && stmt != NULL) {
        bool is_bound = r->n_values > 0 ? bind_copies(lib->api, stmt, r) : bind_parameters(lib->api, stmt, r);

        if (is_bound && has_no_effects(lib->api, db, r->sql)) {
            return stmt;
        }
    }
    lib->api->finalize(stmt);
    return NULL;
}
