#include "tools/dust/http/sql/rows.h"

#include <stdlib.h>
#include <string.h>

#include "tools/dust/common/json.h"
#include "tools/dust/common/utf8.h"
#include "tools/dust/http/util/dates.h"

/* SQLite has this function only if it was built with SQLITE_ENABLE_COLUMN_METADATA. */
#pragma weak sqlite3_column_table_name

struct column {
    char *name, *type; /* from sqlite3_mprintf */
    int index;
    bool is_text, is_boolean, is_date;
};

/* ---- columns ---- */

/* Decides whether rqlite takes a declared type, in lower case, for text. A blob in such a column is shown as a string
 * if it is UTF-8. */
static bool is_text_type(const char *type)
{
    static const char *const prefixes[] = {
        "varchar", "varying character", "nchar", "native character", "nvarchar", "clob"};

    for (size_t i = 0; i < sizeof prefixes / sizeof prefixes[0]; i++) {
        if (strncmp(type, prefixes[i], strlen(prefixes[i])) == 0) {
            return true;
        }
    }
    return *type == '\0' || strcmp(type, "text") == 0 || strcmp(type, "json") == 0;
}

/* Returns the type that is shown for a column without a declared one, from its value in the present row. */
static const char *type_of_value(const struct rows *r, int index)
{
    sqlite3_stmt *stmt = r->stmt;
    const unsigned char *bytes;

    switch (sqlite3_column_type(stmt, index)) {
    case SQLITE_INTEGER:
        return "integer";
    case SQLITE_FLOAT:
        return "real";
    case SQLITE_TEXT:
        return "text";
    case SQLITE_BLOB:
        /* A blob that is valid UTF-8 counts as text, unless the client has asked for raw values. */
        bytes = sqlite3_column_blob(stmt, index);
        if (r->shape.raw || (bytes != NULL && !is_utf8(bytes, (size_t)sqlite3_column_bytes(stmt, index)))) {
            return "blob";
        }
        return "text";
    default:
        return "";
    }
}

/* Sets a column's name and type, and how its values are converted. Returns false if memory runs out. */
static bool describe(const struct rows *r, int index, bool has_row, struct column *c)
{
    const char *name = sqlite3_column_name(r->stmt, index), *type = sqlite3_column_decltype(r->stmt, index);
    const char *table = NULL;

    if (r->shape.qualify_columns && sqlite3_column_table_name != NULL) {
        table = sqlite3_column_table_name(r->stmt, index);
    }

    /* An expression has no declared type, so its first value decides. */
    if (type == NULL || *type == '\0') {
        type = has_row ? type_of_value(r, index) : "";
    }
    c->index = index;
    c->name = table != NULL ? sqlite3_mprintf("%s.%s", table, name) : sqlite3_mprintf("%s", name);
    c->type = sqlite3_mprintf("%s", type);
    if (name == NULL || c->name == NULL || c->type == NULL) {
        return false;
    }
    for (char *p = c->type; *p != '\0'; p++) {
        *p = (char)(*p >= 'A' && *p <= 'Z' ? *p | 0x20 : *p);
    }
    if (r->shape.raw) {
        return true;
    }
    c->is_text = is_text_type(c->type);
    c->is_boolean = strcmp(c->type, "boolean") == 0;
    c->is_date = strcmp(c->type, "date") == 0 || strcmp(c->type, "datetime") == 0 || strcmp(c->type, "timestamp") == 0;
    return true;
}

static void column_free(struct column *c)
{
    sqlite3_free(c->name);
    sqlite3_free(c->type);
}

static int by_name(const void *left, const void *right)
{
    const struct column *a = left, *b = right;
    int order = strcmp(a->name, b->name);

    return order != 0 ? order : a->index - b->index;
}

/* Sorts the columns by name, as the keys of an object. Of columns with the same name, the last is kept. */
static void sort_columns(struct rows *r)
{
    int kept = 0;

    qsort(r->columns, (size_t)r->n_columns, sizeof *r->columns, by_name);
    for (int i = 0; i < r->n_columns; i++) {
        if (i + 1 < r->n_columns && strcmp(r->columns[i].name, r->columns[i + 1].name) == 0) {
            column_free(&r->columns[i]);
        } else {
            r->columns[kept++] = r->columns[i];
        }
    }
    r->n_columns = kept;
}

/* Describes all columns of the result. This follows the first step, in which SQLite may have prepared the statement
 * again for a new schema. */
static bool describe_all(struct rows *r, bool has_row)
{
    int n = sqlite3_column_count(r->stmt);

    r->columns = calloc((size_t)n + 1, sizeof *r->columns);
    if (r->columns == NULL) {
        return false;
    }
    r->n_columns = n;
    for (int i = 0; i < n; i++) {
        if (!describe(r, i, has_row, &r->columns[i])) {
            return false;
        }
    }
    if (r->shape.associative) {
        sort_columns(r);
    }
    return true;
}

/* Writes the names and types of the columns, and opens the list of rows. */
static void write_header(struct rows *r, bool has_row)
{
    bool associative = r->shape.associative;

    if (r->n_columns > 0 && !associative) {
        output_key(r->out, "columns");
        output_open(r->out, '[');
        for (int i = 0; i < r->n_columns; i++) {
            output_string(r->out, r->columns[i].name);
        }
        output_close(r->out, ']');
    }
    if (r->n_columns > 0) {
        output_key(r->out, "types");
        output_open(r->out, associative ? '{' : '[');
        for (int i = 0; i < r->n_columns; i++) {
            if (associative) {
                output_key(r->out, r->columns[i].name);
            }
            output_string(r->out, r->columns[i].type);
        }
        output_close(r->out, associative ? '}' : ']');
    }

    /* Without rows, the associative form has an empty "rows", but the other has no "values". */
    r->in_list = has_row || associative;
    if (r->in_list) {
        output_key(r->out, associative ? "rows" : "values");
        output_open(r->out, '[');
    }
}

/* ---- values ---- */

static void write_integer(struct rows *r, const struct column *c)
{
    int64_t value = sqlite3_column_int64(r->stmt, c->index);
    char date[DATE_MAX];

    if (c->is_boolean) {
        output_literal(r->out, value > 0 ? "true" : "false");
    } else if (c->is_date && date_from_integer(value, date)) {
        output_string(r->out, date);
    } else {
        output_integer(r->out, value);
    }
}

/* rqlite writes 1.0 as 1. A raw value keeps its point, which sets it apart from an integer. */
static void write_real(struct rows *r, const struct column *c)
{
    char text[JSON_NUMBER_MAX + sizeof ".0"];
    char *end = json_real(text, sqlite3_column_double(r->stmt, c->index), JSON_HTTP);

    *end = '\0';
    if (r->shape.raw && strpbrk(text, ".e") == NULL) {
        memcpy(end, ".0", sizeof ".0");
    }
    output_literal(r->out, text);
}

/* Chooses how a text or a blob is written. A date is written at once, and anything else in parts by rows_write. */
static void begin_bytes(struct rows *r, const struct column *c, bool is_blob)
{
    char date[DATE_MAX];

    r->bytes = is_blob ? sqlite3_column_blob(r->stmt, c->index) : sqlite3_column_text(r->stmt, c->index);
    r->size = (size_t)sqlite3_column_bytes(r->stmt, c->index);
    r->done = 0;
    if (r->bytes == NULL && (!is_blob || r->size > 0)) {
        r->out->failed = true; /* SQLite is out of memory */
    } else if (!is_blob && c->is_date && date_from_text((const char *)r->bytes, r->size, date)) {
        output_string(r->out, date);
    } else if (!is_blob || (c->is_text && is_utf8(r->bytes, r->size))) {
        r->part = output_string_part;
    } else {
        r->part = r->shape.blob_array ? output_numbers_part : output_base64_part;
    }
}

/* Writes a column of the present row, or only begins it if it is a text or a blob. */
static void begin_value(struct rows *r, const struct column *c)
{
    int type = sqlite3_column_type(r->stmt, c->index);

    if (r->shape.associative) {
        output_key(r->out, c->name);
    }
    if (type == SQLITE_NULL) {
        output_literal(r->out, "null");
    } else if (type == SQLITE_INTEGER) {
        write_integer(r, c);
    } else if (type == SQLITE_FLOAT) {
        write_real(r, c);
    } else {
        begin_bytes(r, c, type == SQLITE_BLOB);
    }
}

/* Steps the statement, and opens the next row or closes the list. The first step also writes the header. */
static int next_row(struct rows *r)
{
    int rc = sqlite3_step(r->stmt);

    if (!r->started && (rc == SQLITE_ROW || rc == SQLITE_DONE)) {
        r->started = true;
        if (!describe_all(r, rc == SQLITE_ROW)) {
            /* A failed output counts as full, so rows_write returns, and its caller finds the failure. */
            r->out->failed = true;
            return SQLITE_ROW;
        }
        write_header(r, rc == SQLITE_ROW);
    }
    if (rc == SQLITE_ROW) {
        output_open(r->out, r->shape.associative ? '{' : '[');
        r->in_row = true;
        r->next_column = 0;
    } else if (r->in_list) {
        output_close(r->out, ']');
    }
    return rc;
}

/* Writes rows until the output is full or the statement ends, going on where the last call has stopped. */
int rows_write(struct rows *r)
{
    int rc = SQLITE_ROW;

    while (rc == SQLITE_ROW && !output_full(r->out)) {
        /* The last text or blob has not been written completely yet. */
        if (r->part != NULL) {
            r->done = r->part(r->out, r->bytes, r->size, r->done);
            r->part = r->done < r->size ? r->part : NULL;
        } else if (!r->in_row) {
            rc = next_row(r);
        } else if (r->next_column < r->n_columns) {
            begin_value(r, &r->columns[r->next_column++]);
        } else {
            output_close(r->out, r->shape.associative ? '}' : ']');
            r->in_row = false;
        }
    }
    return rc;
}

void rows_release(struct rows *r)
{
    for (int i = 0; i < r->n_columns; i++) {
        column_free(&r->columns[i]);
    }
    free(r->columns);
    *r = (struct rows){0};
}
