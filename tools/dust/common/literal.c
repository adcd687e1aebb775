#include "tools/dust/common/literal.h"

#include <float.h>
#include <math.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/common/utf8.h"

#define SHIFT_MAX 62 /* the largest power of two that is an integer in SQL */

static bool reads_back(sqlite3_stmt *parser, const char *text, double value)
{
    bool same = strtod(text, NULL) == value && sqlite3_bind_text(parser, 1, text, -1, SQLITE_TRANSIENT) == SQLITE_OK &&
                sqlite3_step(parser) == SQLITE_ROW && sqlite3_column_double(parser, 0) == value;

    sqlite3_reset(parser);
    return same;
}

/* Writes a real number as an integer that is multiplied or divided by powers of two. No step of that rounds. */
static void append_product(sqlite3_str *out, double value)
{
    int exponent;
    double fraction = frexp(value, &exponent);

    exponent -= DBL_MANT_DIG;
    sqlite3_str_appendf(out, "CAST(%lld AS REAL)", (long long)ldexp(fraction, DBL_MANT_DIG));
    for (int left = abs(exponent); left > 0; left -= SHIFT_MAX) {
        sqlite3_str_appendf(out, "%c%lld", exponent < 0 ? '/' : '*', 1LL << (left < SHIFT_MAX ? left : SHIFT_MAX));
    }
}

/* Appends a real as SQL that reads back exactly: a decimal number if there is one, or else a product. */
void literal_append_real(sqlite3_str *out, double value, sqlite3_stmt *parser)
{
    char text[40];

    if (isinf(value)) {
        sqlite3_str_appendall(out, value < 0 ? "-9e999" : "9e999");
        return;
    }

    /* Use the first decimal form that this SQLite reads back exactly. A whole number needs ".0" to stay a real. */
    for (int digits = DBL_DIG; digits <= DBL_DECIMAL_DIG; digits++) {
        snprintf(text, sizeof text, "%.*g", digits, value);
        if (reads_back(parser, text, value)) {
            sqlite3_str_appendf(out, "%s%s", text, strpbrk(text, ".e") == NULL ? ".0" : "");
            return;
        }
    }
    append_product(out, value);
}

/* Appends a blob as a hexadecimal literal, X'...'. */
void literal_append_blob(sqlite3_str *out, const unsigned char *bytes, int n)
{
    static const char digits[] = "0123456789ABCDEF";
    char hex[512];
    int used = 0;

    sqlite3_str_appendall(out, "X'");
    for (int i = 0; i < n; i++) {
        hex[used++] = digits[bytes[i] >> 4];
        hex[used++] = digits[bytes[i] & 15];
        if (used == sizeof hex || i == n - 1) {
            sqlite3_str_append(out, hex, used);
            used = 0;
        }
    }
    sqlite3_str_appendall(out, "'");
}

static const char *escape_of(char special)
{
    switch (special) {
    case '\'':
        return "''";
    case '\r':
        return "\\r";
    case '\\':
        return "\\s";
    default:
        return "\\0";
    }
}

/* Escapes each NUL, and each of the characters in `special`. */
static void append_escaped(sqlite3_str *out, const char *text, int n, const char *special)
{
    const char *end = text + n;

    for (const char *p = text; p < end; p++) {
        int plain = (int)strcspn(p, special);

        sqlite3_str_append(out, p, plain);
        p += plain;
        if (p < end) {
            sqlite3_str_appendall(out, escape_of(*p));
        }
    }
}

/* Writes valid UTF-8 as a string literal. A NUL would end the SQL text, and the sqlite3 shell drops a carriage return
 * at the end of a line. Text that has either is written with escapes, which replace() undoes. */
static void append_text(sqlite3_str *out, const char *text, int n)
{
    bool has_nul_or_return = strcspn(text, "\r") < (size_t)n;

    if (has_nul_or_return) {
        sqlite3_str_appendall(out, "replace(replace(replace('");
        append_escaped(out, text, n, "'\r\\");
        sqlite3_str_appendall(out, "','\\0',char(0)),'\\r',char(13)),'\\s','\\')");
    } else {
        sqlite3_str_appendall(out, "'");
        append_escaped(out, text, n, "'");
        sqlite3_str_appendall(out, "'");
    }
}

/* Appends the value in one column of a result row as a SQL literal. */
int literal_append(sqlite3_str *out, sqlite3_stmt *row, int column, sqlite3_stmt *parser)
{
    const unsigned char *bytes;
    int n;

    switch (sqlite3_column_type(row, column)) {
    case SQLITE_INTEGER:
        sqlite3_str_appendf(out, "%lld", sqlite3_column_int64(row, column));
        break;
    case SQLITE_FLOAT:
        literal_append_real(out, sqlite3_column_double(row, column), parser);
        break;
    case SQLITE_TEXT:
        bytes = sqlite3_column_text(row, column);
        n = sqlite3_column_bytes(row, column);
        if (bytes == NULL) {
            return SQLITE_NOMEM;
        }

        /* Text that is not UTF-8 goes through a blob, so that the output stays valid. */
        if (is_utf8(bytes, (size_t)n)) {
            append_text(out, (const char *)bytes, n);
        } else {
            sqlite3_str_appendall(out, "CAST(");
            literal_append_blob(out, bytes, n);
            sqlite3_str_appendall(out, " AS TEXT)");
        }
        break;
    case SQLITE_BLOB:
        bytes = sqlite3_column_blob(row, column);
        n = sqlite3_column_bytes(row, column);
        if (bytes == NULL && n > 0) {
            return SQLITE_NOMEM;
        }
        literal_append_blob(out, bytes, n);
        break;
    default:
        sqlite3_str_appendall(out, "NULL");
    }
    return sqlite3_str_errcode(out);
}

/* Appends a statement with the first ending that completes it. The stored text of a view or an index can end inside a
 * comment, which would swallow the semicolon. */
int literal_append_statement(sqlite3_str *out, const char *sql)
{
    static const char *const endings[] = {";\n", "\n;\n", "*/;\n"};

    for (size_t i = 0; i < sizeof endings / sizeof *endings; i++) {
        char *whole = sqlite3_mprintf("%s%s", sql, endings[i]);
        bool complete;

        if (whole == NULL) {
            return SQLITE_NOMEM;
        }
        complete = sqlite3_complete(whole) != 0;
        if (complete) {
            sqlite3_str_appendall(out, whole);
        }
        sqlite3_free(whole);
        if (complete) {
            return SQLITE_OK;
        }
    }
    return SQLITE_CORRUPT;
}
