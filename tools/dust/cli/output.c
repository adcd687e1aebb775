/* Rows for people, and for programs. */
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/common/json.h"
#include "tools/dust/common/text.h"
#include "tools/dust/cli/output.h"

#define KEPT_ROWS 1000 /* by which the widths are found; what comes behind them is printed as wide */

static bool json_begun; /* the array has a row */

static void print_hex(const unsigned char *blob, int n)
{
    for (int i = 0; i < n; i++) {
        printf("%02x", blob[i]);
    }
}

static void print_json_value(sqlite3_stmt *stmt, int i)
{
    const char *utf8;
    char text[JSON_NUMBER_MAX + 1];

    switch (sqlite3_column_type(stmt, i)) {
    case SQLITE_NULL:
        fputs("null", stdout);
        break;
    case SQLITE_INTEGER:
        fputs((const char *)sqlite3_column_text(stmt, i), stdout);
        break;
    case SQLITE_FLOAT:
        *json_real(text, sqlite3_column_double(stmt, i), JSON_COMMAND) = '\0';
        fputs(text, stdout);
        break;
    case SQLITE_BLOB:
        putchar('"');
        print_hex(sqlite3_column_blob(stmt, i), sqlite3_column_bytes(stmt, i));
        putchar('"');
        break;
    default:
        utf8 = (const char *)sqlite3_column_text(stmt, i); /* first: it may convert the value */
        print_json_text(utf8, sqlite3_column_bytes(stmt, i));
    }
}

static void print_json_row(sqlite3_stmt *stmt)
{
    putchar('{');
    for (int i = 0; i < sqlite3_column_count(stmt); i++) {
        const char *name = sqlite3_column_name(stmt, i);

        fputs(i == 0 ? "" : ", ", stdout);
        print_json_text(name, (int)strlen(name));
        fputs(": ", stdout);
        print_json_value(stmt, i);
    }
    putchar('}');
}

static int print_json(sqlite3_stmt *stmt)
{
    int rc;

    while ((rc = sqlite3_step(stmt)) == SQLITE_ROW) {
        fputs(json_begun ? ",\n  " : "[\n  ", stdout);
        json_begun = true;
        print_json_row(stmt);
    }
    return rc;
}

void print_json_end(void)
{
    fputs(json_begun ? "\n]\n" : "[\n]\n", stdout);
}

/* ---- columns ---- */

static char *name_text(sqlite3_stmt *stmt, int i)
{
    const char *name = sqlite3_column_name(stmt, i);

    return name != NULL ? text_printable(name, strlen(name), stdout) : NULL;
}

static char *cell_text(sqlite3_stmt *stmt, int i)
{
    const char *utf8;

    if (sqlite3_column_type(stmt, i) == SQLITE_BLOB) {
        const unsigned char *blob = sqlite3_column_blob(stmt, i);
        size_t n = (size_t)sqlite3_column_bytes(stmt, i);
        char *text = malloc(2 * n + 1);

        return text != NULL ? sodium_bin2hex(text, 2 * n + 1, blob, n) : NULL;
    }
    utf8 = (const char *)sqlite3_column_text(stmt, i);
    return text_printable(utf8, utf8 != NULL ? (size_t)sqlite3_column_bytes(stmt, i) : 0, stdout);
}

/* Characters, taking each code point for one column. */
static int width_of(const char *text)
{
    int n = 0;

    for (; *text != '\0'; text++) {
        n += ((unsigned char)*text & 0xc0) != 0x80;
    }
    return n;
}

static void put_cell(const char *text, int width, bool last, bool right)
{
    int pad = width - width_of(text);

    if (right && pad > 0) {
        printf("%*s", pad, "");
    }
    fputs(text, stdout);
    if (!right && !last && pad > 0) {
        printf("%*s", pad, "");
    }
    fputs(last ? "\n" : "  ", stdout);
}

static void put_row(char *const *row, const int *width, const bool *right, int columns)
{
    for (int i = 0; i < columns; i++) {
        put_cell(row[i] != NULL ? row[i] : "", width[i], i == columns - 1, right[i]);
    }
}

static void free_cells(char **cells, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        free(cells[i]);
    }
    free(cells);
}

static int print_columns(sqlite3_stmt *stmt)
{
    int rc = sqlite3_step(stmt), columns = sqlite3_column_count(stmt); /* others than before if the table was changed */
    char **cells = calloc((KEPT_ROWS + 1) * (size_t)columns, sizeof *cells);
    int *width = calloc((size_t)columns, sizeof *width);
    bool *right = calloc((size_t)columns, sizeof *right);
    size_t rows = 0;

    if (cells == NULL || width == NULL || right == NULL) {
        free(cells);
        free(width);
        free(right);
        return SQLITE_NOMEM;
    }
    for (int i = 0; i < columns; i++) {
        char *name = name_text(stmt, i);

        width[i] = name != NULL ? width_of(name) : 0;
        free(name);
        right[i] = true;
    }
    for (; rc == SQLITE_ROW && rows < KEPT_ROWS; rc = sqlite3_step(stmt)) {
        for (int i = 0; i < columns; i++) {
            char *text = cell_text(stmt, i);
            int w = text != NULL ? width_of(text) : 0, type = sqlite3_column_type(stmt, i);

            cells[rows * (size_t)columns + (size_t)i] = text;
            width[i] = w > width[i] ? w : width[i];
            right[i] = right[i] && (type == SQLITE_INTEGER || type == SQLITE_FLOAT || type == SQLITE_NULL);
        }
        rows++;
    }
    for (int i = 0; i < columns; i++) {
        char *name = name_text(stmt, i);

        put_cell(name != NULL ? name : "", width[i], i == columns - 1, right[i] && rows != 0);
        free(name);
    }
    for (size_t k = 0; k < rows; k++) {
        put_row(cells + k * (size_t)columns, width, right, columns);
    }
    for (; rc == SQLITE_ROW; rc = sqlite3_step(stmt)) {
        for (int i = 0; i < columns; i++) {
            char *text = cell_text(stmt, i);

            put_cell(text != NULL ? text : "", width[i], i == columns - 1, right[i]);
            free(text);
        }
    }
    free_cells(cells, rows * (size_t)columns);
    free(width);
    free(right);
    return rc;
}

int print_rows(sqlite3_stmt *stmt, bool json)
{
    int rc = json ? print_json(stmt) : print_columns(stmt);

    return rc == SQLITE_DONE ? SQLITE_OK : rc;
}

void print_row_line(sqlite3_stmt *stmt, bool json)
{
    if (json) {
        print_json_row(stmt);
        putchar('\n');
    } else {
        for (int i = 0; i < sqlite3_column_count(stmt); i++) {
            char *text = cell_text(stmt, i);

            put_cell(text != NULL ? text : "", 0, i == sqlite3_column_count(stmt) - 1, false);
            free(text);
        }
    }
    fflush(stdout);
}
