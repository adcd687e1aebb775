#include "tools/dust/changes/diff/value_text.h"

#include <math.h>
#include <string.h>

#include "tools/dust/common/json.h"
#include "tools/dust/common/literal.h"
#include "tools/dust/common/utf8.h"

#define BRIEF_TEXT_MAX 200
#define BRIEF_BLOB_MAX 32

/* Decides whether a text can be written as a quoted literal: it is UTF-8, and has no control character. */
static bool is_plain_text(const uint8_t *text, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (text[i] < 0x20 || text[i] == 0x7f || (text[i] == 0xc2 && i + 1 < n && text[i + 1] < 0xa0) ||
            (text[i] == 0xef && i + 2 < n && text[i + 1] == 0xbf && text[i + 2] >= 0xbe)) {
            return false; /* SQLite replaces the last two, U+FFFE and U+FFFF, when it converts to UTF-16 */
        }
    }
    return is_utf8(text, n);
}

static void append_unit(sqlite3_str *out, uint32_t unit, int encoding)
{
    sqlite3_str_appendf(out, "%04X", encoding == SQLITE_UTF16BE ? unit : (unit & 0xff) << 8 | unit >> 8);
}

static unsigned count_following_bytes(uint8_t first)
{
    if (first < 0xe0) {
        return 1;
    }
    if (first < 0xf0) {
        return 2;
    }
    return 3;
}

/* Decodes one character of UTF-8 without checking it, and returns its size. `left` is at least 1. */
static size_t decode_character(const uint8_t *text, size_t left, uint32_t *code)
{
    unsigned following;
    size_t size = 1;

    if (text[0] < 0x80) {
        *code = text[0];
        return size;
    }
    following = count_following_bytes(text[0]);
    *code = text[0] & (0x3fu >> following);
    while (size <= following && size < left) {
        *code = *code << 6 | (text[size] & 0x3fu);
        size++;
    }
    return size;
}

/* Appends a text as a blob literal in the database's UTF-16. The text was converted from UTF-16, so it is well-formed
 * but for halves of surrogate pairs. */
static void append_utf16(sqlite3_str *out, const uint8_t *text, size_t n, int encoding)
{
    sqlite3_str_appendall(out, "X'");
    for (size_t i = 0; i < n;) {
        uint32_t code;

        i += decode_character(text + i, n - i, &code);
        if (code > 0xffff) { /* it needs a surrogate pair */
            append_unit(out, 0xd800 + ((code - 0x10000) >> 10), encoding);
            append_unit(out, 0xdc00 + (code & 0x3ff), encoding);
        } else {
            append_unit(out, code, encoding);
        }
    }
    sqlite3_str_appendall(out, "'");
}

static void append_text(sqlite3_str *out, const struct sql_value *v, int encoding)
{
    if (is_plain_text(v->bytes, v->size)) {
        sqlite3_str_appendf(out, "'%.*q'", (int)v->size, v->bytes);
        return;
    }

    /* CAST takes a blob's bytes as text in the database's encoding, so any text can be written in hexadecimal. */
    sqlite3_str_appendall(out, "CAST(");
    if (encoding == SQLITE_UTF8) {
        literal_append_blob(out, v->bytes, (int)v->size);
    } else {
        append_utf16(out, v->bytes, v->size, encoding);
    }
    sqlite3_str_appendall(out, " AS TEXT)");
}

/* Appends a SQL expression that gives exactly this value. */
void append_exact(sqlite3_str *out, const struct sql_value *v, int encoding, sqlite3_stmt *parser)
{
    switch (v->type) {
    case SQLITE_INTEGER:
        sqlite3_str_appendf(out, "%lld", (long long)v->integer);
        break;
    case SQLITE_FLOAT:
        literal_append_real(out, v->real, parser);
        break;
    case SQLITE_TEXT:
        append_text(out, v, encoding);
        break;
    case SQLITE_BLOB:
        literal_append_blob(out, v->bytes, (int)v->size);
        break;
    default:
        sqlite3_str_appendall(out, "NULL");
    }
}

struct excerpt {
    uint8_t bytes[BRIEF_TEXT_MAX + 1];
    size_t size; /* of the whole value */
};

/* Keeps the first bytes of a value, and counts all of them. */
static int take_excerpt(void *user, const uint8_t *bytes, size_t len, struct err *e)
{
    struct excerpt *x = user;

    (void)e;
    if (x->size < sizeof x->bytes) {
        memcpy(x->bytes + x->size, bytes, len < sizeof x->bytes - x->size ? len : sizeof x->bytes - x->size);
    }
    x->size += len;
    return DUST_OK;
}

/* Appends the beginning of a text or blob as a literal, and its size if it was cut short. */
static void append_excerpt(sqlite3_str *out, const struct excerpt *x, bool is_text)
{
    size_t max = is_text ? BRIEF_TEXT_MAX : BRIEF_BLOB_MAX, n = x->size < max ? x->size : max;

    if (is_text) {
        /* Move the cut back to the start of a character. */
        while (n < x->size && n > 0 && (x->bytes[n] & 0xc0) == 0x80) {
            n--;
        }
        sqlite3_str_appendall(out, "'");
        for (size_t i = 0; i < n; i++) {
            sqlite3_str_appendf(out, x->bytes[i] == 0 ? "\\x00" : x->bytes[i] == '\'' ? "''" : "%.1s", &x->bytes[i]);
        }
        sqlite3_str_appendall(out, "'");
    } else {
        literal_append_blob(out, x->bytes, (int)n);
    }
    if (n < x->size) {
        sqlite3_str_appendf(out, "... (%llu bytes)", (unsigned long long)x->size);
    }
}

static void append_brief_real(sqlite3_str *out, double value)
{
    char text[JSON_NUMBER_MAX + 1];

    *json_real(text, value, JSON_FEED) = '\0';
    sqlite3_str_appendall(out, !isinf(value) ? text : value > 0 ? "inf" : "-inf");
}

int append_brief(sqlite3_str *out, const struct sql_value *v, struct err *e)
{
    struct excerpt x = {.size = 0};
    int rv = DUST_OK;

    if (v->type == SQLITE_TEXT || v->type == SQLITE_BLOB) {
        rv = sql_value_read(v, take_excerpt, &x, e);
        append_excerpt(out, &x, v->type == SQLITE_TEXT);
    } else if (v->type == SQLITE_FLOAT) {
        append_brief_real(out, v->real);
    } else {
        append_exact(out, v, SQLITE_UTF8, NULL);
    }
    return rv;
}

/* Appends a row's key for a person to read, as in "a=1, b=2". */
int append_brief_key(sqlite3_str *out, const struct row *row, struct err *e)
{
    const struct db_table *t = row->table;
    bool needs_rowid = t->n_declared_key == 0;
    int rv = DUST_OK;

    for (unsigned i = 0; rv == DUST_OK && i < t->n_declared_key; i++) {
        const struct sql_value *v = &row->values[t->declared_key[i]];

        sqlite3_str_appendf(out, "%s%s=", i != 0 ? ", " : "", t->columns[t->declared_key[i]].name);
        rv = append_brief(out, v, e);
        needs_rowid = needs_rowid || v->type == SQLITE_NULL;
    }

    /* A key that is missing or has a NULL does not identify the row. */
    if (needs_rowid) {
        sqlite3_str_appendf(out, "%srowid=%lld", t->n_declared_key != 0 ? ", " : "", (long long)row->rowid);
    }
    return rv;
}
