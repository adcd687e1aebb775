#include "ext/conn/rerun.h"

#include <ctype.h>
#include <sodium.h>
#include <sqlite3ext.h>
#include <stdlib.h>
#include <string.h>

#include "vfs/util/array.h"
#include "vfs/util/text_match.h"

#define ROWS_MAX_BYTES 32768u
#define ROWS_FIRST_BYTES 256u
#define VALUE_HEAD_BYTES 5u
#define PARAMETERS_MAX 100

enum { EXPLAIN_OPCODE = 1, EXPLAIN_P1 = 2, EXPLAIN_P4 = 5 }; /* columns of an EXPLAIN listing */

/* ---- rows ---- */

struct value {
    uint8_t head[VALUE_HEAD_BYTES];
    uint8_t number[8];
    const void *bytes; /* NULL: out of memory */
    uint32_t n;
    sqlite3_value *copy; /* owns the bytes of a TEXT or a BLOB; the caller frees it */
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
        /* Asking for a value's bytes or length converts it in place, and changes the program's answers. So a copy is
         * asked. As a BLOB, a TEXT has its stored encoding. */
        v->copy = api->value_dup(api->column_value(stmt, column));
        v->bytes = v->copy != NULL ? api->value_blob(v->copy) : NULL;
        v->n = v->copy != NULL ? (uint32_t)api->value_bytes(v->copy) : 0;

        /* SQLite returns NULL for an empty value, which must not be taken for a lack of memory. */
        if (v->copy != NULL && v->n == 0) {
            v->bytes = v->number;
        }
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

        if (!ARRAY_RESIZE(r->rows, r->capacity, capacity)) {
            return false;
        }
    }
    memcpy(r->rows + r->n_bytes, bytes, n);
    r->n_bytes += n;
    return true;
}

static uint32_t count_operations(const sqlite3_api_routines *api, sqlite3_stmt *stmt)
{
    return (uint32_t)api->stmt_status(stmt, SQLITE_STMTSTATUS_VM_STEP, 0);
}

void rerun_begin(struct sqlite_lib *lib, struct rerun *r, sqlite3_stmt *stmt)
{
    *r = (struct rerun){.sql = lib->api->mprintf("%s", lib->api->sql(stmt)),
        .expanded = lib->api->expanded_sql(stmt),
        .n_operations = count_operations(lib->api, stmt)};
    if (r->sql == NULL || r->expanded == NULL) {
        rerun_forget(lib, r);
    }
}

void rerun_row(struct sqlite_lib *lib, struct rerun *r, sqlite3_stmt *stmt)
{
    for (int i = 0; r->sql != NULL && i < lib->api->column_count(stmt); i++) {
        struct value v;

        read_value(lib->api, stmt, i, &v);
        if (!append(r, v.head, sizeof v.head) || !append(r, v.bytes, v.n)) {
            rerun_forget(lib, r);
        }
        lib->api->value_free(v.copy);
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
    r->is_whole = !lib->api->stmt_busy(stmt);
    r->n_operations = count_operations(lib->api, stmt) - r->n_operations;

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

/* Compares the statement's row with the recorded one at *at, byte for byte, and moves *at past that. */
static bool skip_equal_row(const sqlite3_api_routines *api, const struct rerun *r, size_t *at, sqlite3_stmt *stmt)
{
    bool is_equal = true;

    for (int i = 0; i < api->column_count(stmt) && is_equal; i++) {
        struct value v;

        read_value(api, stmt, i, &v);
        is_equal = skip_equal(r, at, v.head, sizeof v.head) && skip_equal(r, at, v.bytes, v.n);
        api->value_free(v.copy);
    }
    return is_equal;
}

bool rerun_gives_same_rows(struct sqlite_lib *lib, const struct rerun *r, sqlite3_stmt *stmt, uint32_t *n_operations)
{
    uint32_t before = count_operations(lib->api, stmt);
    bool is_same = true;

    for (size_t at = 0; at < r->n_bytes && is_same;) {
        is_same = lib->api->step(stmt) == SQLITE_ROW && skip_equal_row(lib->api, r, &at, stmt);
    }

    /* Further rows matter only if the program has seen that there were none. */
    if (is_same && r->is_whole) {
        is_same = lib->api->step(stmt) == SQLITE_DONE;
    }
    *n_operations = count_operations(lib->api, stmt) - before;
    lib->api->reset(stmt);
    return is_same;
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
    return expanded != NULL;
}

static bool bind_copies(const sqlite3_api_routines *api, sqlite3_stmt *stmt, const struct rerun *r)
{
    bool is_bound = r->n_values == api->bind_parameter_count(stmt);

    for (int i = 0; i < r->n_values && is_bound; i++) {
        is_bound = api->bind_value(stmt, i + 1, r->values[i]) == SQLITE_OK;
    }
    return is_bound;
}

/* Binds the parameters that the query began with. The program may have cleared them before they were copied, so SQLite's
 * expansion of the new bindings has to give the text that was recorded at the start. */
static bool bind_as_recorded(const sqlite3_api_routines *api, sqlite3_stmt *stmt, const struct rerun *r)
{
    bool is_bound = r->n_values > 0 ? bind_copies(api, stmt, r) : bind_parameters(api, stmt, r);
    char *expanded = is_bound ? api->expanded_sql(stmt) : NULL;
    bool is_same = expanded != NULL && strcmp(expanded, r->expanded) == 0;

    api->free(expanded);
    return is_same;
}

/* ---- what the query does ---- */

/* May a plain query have the instruction on which this EXPLAIN listing stands? */
static bool is_plain_instruction(const sqlite3_api_routines *api, sqlite3_stmt *listing)
{
    static const char *const aggregates[] = {"count(", "min(", "max(", "sum(", "total(", "avg("};
    const char *opcode = (const char *)api->column_text(listing, EXPLAIN_OPCODE);
    const char *operand = (const char *)api->column_text(listing, EXPLAIN_P4);

    if (opcode == NULL || has_prefix(opcode, "Function") || has_prefix(opcode, "PureFunc") ||
        strcmp(opcode, "VOpen") == 0) {
        return false;
    }

    /* The query was recorded on the main database alone. If it uses another now, a temporary table hides a name. */
    if (strcmp(opcode, "Transaction") == 0) {
        return api->column_int(listing, EXPLAIN_P1) == 0;
    }
    for (size_t i = 0; operand != NULL && i < sizeof aggregates / sizeof aggregates[0]; i++) {
        if (has_prefix(operand, aggregates[i])) {
            return true;
        }
    }
    return !has_prefix(opcode, "Agg");
}

static bool is_plain(const sqlite3_api_routines *api, sqlite3 *db, const char *sql)
{
    char *explain = api->mprintf("EXPLAIN %s", sql);
    sqlite3_stmt *listing = NULL;
    int rc = explain != NULL ? api->prepare_v2(db, explain, -1, &listing, NULL) : SQLITE_NOMEM;

    if (rc == SQLITE_OK) {
        do {
            rc = api->step(listing);
        } while (rc == SQLITE_ROW && is_plain_instruction(api, listing));
    }
    api->finalize(listing);
    api->free(explain);
    return rc == SQLITE_DONE;
}

sqlite3_stmt *rerun_prepare(struct sqlite_lib *lib, sqlite3 *db, const struct rerun *r)
{
    sqlite3_stmt *stmt = NULL;

    if (r->sql == NULL || lib->api->prepare_v2(db, r->sql, -1, &stmt, NULL) != SQLITE_OK || stmt == NULL) {
        return NULL;
    }
    if (bind_as_recorded(lib->api, stmt, r) && is_plain(lib->api, db, r->sql)) {
        return stmt;
    }
    lib->api->finalize(stmt);
    return NULL;
}
