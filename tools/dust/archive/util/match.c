#include "tools/dust/archive/util/match.h"

#include <limits.h>
#include <string.h>
#include <wchar.h>
#include <wctype.h>

#include "vfs/format/entry.h"

#define FOLDED_SIZE(len) (2 * (len) + MB_LEN_MAX) /* a letter of two bytes can become one of three */

/* Folds the character at the start of `text`, which is not ASCII. Returns its length, or 0 if it is not UTF-8. */
static size_t fold_wide(locale_t utf8, const char *text, size_t len, struct buffer *out)
{
    locale_t before = uselocale(utf8);
    mbstate_t reading = {0}, writing = {0};
    size_t n, written = (size_t)-1;
    wchar_t c;

    n = mbrtowc(&c, text, len, &reading);
    if (n <= len) {
        written = wcrtomb((char *)out->data + out->len, (wchar_t)towlower(towupper((wint_t)c)), &writing);
    }
    uselocale(before);
    if (written == (size_t)-1) {
        return 0;
    }
    out->len += written;
    return n;
}

/* Copies text to `out` in lower case, with tabs and line breaks as spaces. `out` has room for FOLDED_SIZE(len)
 * bytes. */
static void fold(locale_t utf8, const char *text, size_t len, struct buffer *out)
{
    out->len = 0;
    for (size_t i = 0; i < len;) {
        unsigned char c = (unsigned char)text[i];
        size_t n = c >= 0x80 && utf8 != 0 ? fold_wide(utf8, text + i, len - i, out) : 0;

        if (n == 0) {
            out->data[out->len++] = c >= 'A' && c <= 'Z' ? c | 0x20 : c == '\t' || c == '\n' || c == '\r' ? ' ' : c;
        }
        i += n != 0 ? n : 1;
    }
}

int match_init(struct match *m, const char *text, struct err *e)
{
    *m = (struct match){.utf8 = newlocale(LC_CTYPE_MASK, "C.UTF-8", 0)};
    if (!buffer_reserve(&m->wanted, FOLDED_SIZE(strlen(text))) ||
        !buffer_reserve(&m->sql, FOLDED_SIZE(ENTRY_PART_MAX))) {
        return out_of_memory(e);
    }
    fold(m->utf8, text, strlen(text), &m->wanted);
    return DUST_OK;
}

void match_free(struct match *m)
{
    if (m->utf8 != 0) {
        freelocale(m->utf8);
    }
    buffer_free(&m->wanted);
    buffer_free(&m->sql);
}

/* These functions take a position in folded text. */
static size_t skip_spaces(const struct buffer *text, size_t at)
{
    while (at < text->len && text->data[at] == ' ') {
        at++;
    }
    return at;
}

static bool has_at(const struct buffer *text, size_t at, const char *word)
{
    return text->len - at >= strlen(word) && memcmp(text->data + at, word, strlen(word)) == 0;
}

/* Decides whether a statement begins here, by its first word. Only a line break separates the recorded statements, and
 * a statement may have several lines. */
static bool begins_statement(const struct buffer *sql, size_t at)
{
    static const char *const verbs[] = {"alter", "analyze", "begin", "commit", "create", "delete", "drop", "end",
        "insert", "pragma", "reindex", "release", "replace", "rollback", "savepoint", "select", "update", "vacuum",
        "with"};
    const uint8_t *comment_end = has_at(sql, at, "/*") ? memmem(sql->data + at, sql->len - at, "*/", 2) : NULL;

    if (comment_end != NULL) {
        at = skip_spaces(sql, (size_t)(comment_end - sql->data) + 2);
    }
    for (size_t i = 0; i < sizeof verbs / sizeof verbs[0]; i++) {
        size_t end = at + strlen(verbs[i]);

        if (has_at(sql, at, verbs[i]) && (end == sql->len || sql->data[end] == ' ' || sql->data[end] == ';')) {
            return true;
        }
    }
    return false;
}

/* Moves *at past the end of a statement, with or without a semicolon. Returns false if none ends there. */
static bool skip_statement_end(const struct buffer *sql, size_t *at)
{
    size_t next = skip_spaces(sql, *at);
    bool has_space = next != *at;

    if (has_at(sql, next, ";")) {
        *at = skip_spaces(sql, next + 1);
        return true;
    }
    *at = next;
    return next == sql->len || (has_space && begins_statement(sql, next));
}

/* Compares the wanted text with the SQL at this position, where a semicolon matches any end of a statement. */
static bool matches_statements_at(const struct match *m, size_t at)
{
    for (size_t i = 0; i < m->wanted.len;) {
        size_t next = skip_spaces(&m->wanted, i);

        if (has_at(&m->wanted, next, ";")) {
            if (!skip_statement_end(&m->sql, &at)) {
                return false;
            }
            i = skip_spaces(&m->wanted, next + 1);
        } else if (at == m->sql.len || m->sql.data[at++] != m->wanted.data[i++]) {
            return false;
        }
    }
    return true;
}

bool match_contains(struct match *m, const char *sql, size_t len)
{
    bool has_semicolon = memchr(m->wanted.data, ';', m->wanted.len) != NULL;

    fold(m->utf8, sql, len < ENTRY_PART_MAX ? len : ENTRY_PART_MAX, &m->sql);
    for (size_t at = 0; has_semicolon && at < m->sql.len; at++) {
        if (matches_statements_at(m, at)) {
            return true;
        }
    }
    return memmem(m->sql.data, m->sql.len, m->wanted.data, m->wanted.len) != NULL;
}
