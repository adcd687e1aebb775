#include "ext/conn/rerun.h"

#include <ctype.h>
#include <sodium.h>
#include <sqlite3ext.h>
#include <stdlib.h>
#include <string.h>

#include "ext/conn/listing.h"
#include "vfs/util/array.h"

#define ROWS_MAX_BYTES 32768u
#define ROWS_FIRST_BYTES 256u
#define VALUE_HEAD_BYTES 5u
#define PARAMETERS_MAX 100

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

static void skip_row(const struct rerun *r, size_t *at, int n_columns)
{
    for (int i = 0; i < n_columns; i++) {
        uint32_t n;

        memcpy(&n, r->rows + *at + 1, sizeof n);
        *at += VALUE_HEAD_BYTES + n;
    }
}

bool rerun_find_row(struct sqlite_lib *lib, const struct rerun *r, size_t *at, sqlite3_stmt *stmt)
{
    while (*at < r->n_bytes) {
        size_t end = *at;

        if (skip_equal_row(lib->api, r, &end, stmt)) {
            *at = end;
            return true;
        }
        skip_row(r, at, r->n_columns);
    }
    return false;
}

bool rerun_record(struct sqlite_lib *lib, struct rerun *r, sqlite3_stmt *stmt)
{
    int rc = SQLITE_ROW;

    while (r->sql != NULL && (rc = lib->api->step(stmt)) == SQLITE_ROW) {
        rerun_row(lib, r, stmt);
    }
    r->is_whole = true;
    r->n_columns = lib->api->column_count(stmt);
    lib->api->reset(stmt);
    return rc == SQLITE_DONE;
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

/* `quoted` follows the opening quote. Returns what follows the closing one, or NULL. */
static const char *bind_text(const sqlite3_api_routines *api, sqlite3_stmt *stmt, int index, const char *quoted)
{
    char *text = api->malloc64(strlen(quoted) + 1);
    int n = 0;

    while (text != NULL && *quoted != '\0' && (quoted[0] != '\'' || quoted[1] == '\'')) {
        text[n++] = *quoted;
        quoted += *quoted == '\'' ? 2 : 1;
    }
    if (text == NULL || *quoted == '\0') {
        api->free(text);
        return NULL;
    }
    return api->bind_text(stmt, index, text, n, api->free) == SQLITE_OK ? quoted + 1 : NULL;
}

/* Binds the literal at `text`, and returns what follows it. NULL: it is of another type. */
static const char *bind_literal(
    const sqlite3_api_routines *api, sqlite3_stmt *stmt, int index, const char *text, bool takes_text)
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
    if (*text == '\'' && takes_text) {
        return bind_text(api, stmt, index, text + 1);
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

            expanded = index != 0 ? bind_literal(api, stmt, index, expanded, r->takes_text) : NULL;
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

static bool bind_all(const sqlite3_api_routines *api, sqlite3_stmt *stmt, const struct rerun *r)
{
    return r->n_values > 0 ? bind_copies(api, stmt, r) : bind_parameters(api, stmt, r);
}

/* The program may have cleared the parameters before they were copied, so SQLite's expansion of the new bindings has to give the
 * text that was recorded at the start. */
bool rerun_bind(struct sqlite_lib *lib, sqlite3_stmt *stmt, const struct rerun *r)
{
    const sqlite3_api_routines *api = lib->api;
    bool is_bound = bind_all(api, stmt, r);
    char *expanded = is_bound ? api->expanded_sql(stmt) : NULL;
    bool is_same = expanded != NULL && strcmp(expanded, r->expanded) == 0;

    api->free(expanded);
    return is_same;
}

/* ---- running it again ---- */

uint64_t rerun_listing(struct sqlite_lib *lib, sqlite3 *db, const struct rerun *r)
{
    sqlite3_stmt *listing = listing_prepare(lib, db, r->sql);

    if (listing != NULL && !bind_all(lib->api, listing, r)) {
        lib->api->finalize(listing);
        return 0;
    }
    return listing_portable_hash(lib, listing);
}

sqlite3_stmt *rerun_prepare(struct sqlite_lib *lib, sqlite3 *db, const struct rerun *r)
{
    sqlite3_stmt *stmt = NULL;

    if (r->sql == NULL || lib->api->prepare_v2(db, r->sql, -1, &stmt, NULL) != SQLITE_OK || stmt == NULL) {
        return NULL;
    }
    if (rerun_bind(lib, stmt, r) && listing_is_plain(lib, listing_prepare(lib, db, r->sql))) {
        return stmt;
    }
    lib->api->finalize(stmt);
    return NULL;
}
