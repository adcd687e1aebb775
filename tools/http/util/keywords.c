#include "tools/http/util/keywords.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "tools/common/utf8.h"

/* A word, a quoted string or name, or one other byte. It is empty at the end of the statement. */
struct token {
    const char *text;
    size_t size;
};

size_t sql_blank_size(const char *sql)
{
    const char *p = sql;

    for (;;) {
        if (*p == ' ' || (*p >= '\t' && *p <= '\r')) {
            p++;
        } else if (p[0] == '-' && p[1] == '-') {
            p = strchrnul(p, '\n');
        } else if (p[0] == '/' && p[1] == '*') {
            const char *end = strstr(p + 2, "*/");

            p = end != NULL ? end + 2 : p + strlen(p);
        } else {
            return (size_t)(p - sql);
        }
    }
}

static const char *skip_space(const char *p)
{
    for (p += sql_blank_size(p); *p == UTF8_BYTE_ORDER_MARK[0] && strncmp(p, UTF8_BYTE_ORDER_MARK, 3) == 0;) {
        p += 3 + sql_blank_size(p + 3);
    }
    return p;
}

const char *sql_skip_blanks(const char *sql)
{
    for (sql = skip_space(sql); *sql == ';';) {
        sql = skip_space(sql + 1);
    }
    return sql;
}

static bool is_word_byte(char c)
{
    return (unsigned char)c >= 0x80 || c == '_' || c == '$' || (c >= '0' && c <= '9') ||
           ((c | 0x20) >= 'a' && (c | 0x20) <= 'z');
}

static struct token token_at(const char *p)
{
    const char *start = skip_space(p), *end = start;

    if (*start == '\'' || *start == '"' || *start == '`' || *start == '[') {
        end = strchrnul(start + 1, *start == '[' ? ']' : *start);
        end += *end != '\0';
    } else if (is_word_byte(*start)) {
        while (is_word_byte(*end)) {
            end++;
        }
    } else if (*start != '\0' && *start != ';') {
        end++;
    }
    return (struct token){start, (size_t)(end - start)};
}

static struct token next(struct token t)
{
    return token_at(t.text + t.size);
}

/* The next token that is not inside parentheses which `t` opens. */
static struct token next_outside(struct token t)
{
    size_t depth = 0;

    do {
        depth += *t.text == '(';
        depth -= *t.text == ')' && depth > 0;
        t = next(t);
    } while (depth > 0 && t.size > 0);
    return t;
}

bool sql_word_is(const char *word, size_t size, const char *words)
{
    while (*words != '\0') {
        size_t n = (size_t)(strchrnul(words, ' ') - words);

        if (n == size && strncasecmp(word, words, n) == 0) {
            return true;
        }
        words += n + (words[n] == ' ');
    }
    return false;
}

static bool is(struct token t, const char *words)
{
    return sql_word_is(t.text, t.size, words);
}

static struct token unquoted(struct token t)
{
    return t.size >= 2 && !is_word_byte(*t.text) ? (struct token){t.text + 1, t.size - 2} : t;
}

static bool is_followed_by(struct token t, const char *words)
{
    while (t.size > 0 && !is(t, words)) {
        t = next_outside(t);
    }
    return t.size > 0;
}

/* The PRAGMA's name, without a schema or quotes. *after is the token after it. */
static struct token pragma_name(struct token pragma, struct token *after)
{
    struct token name = next(pragma);

    if (*next(name).text == '.') {
        name = next(next(name));
    }
    *after = next(name);
    return unquoted(name);
}

static enum sql_kind pragma_kind(struct token pragma)
{
    struct token after, name = pragma_name(pragma, &after);

    if (is(name, "optimize incremental_vacuum") ||
        (is(after, "= (") && is(name, "user_version application_id defer_foreign_keys"))) {
        return SQL_SCHEMA;
    }
    return is(after, "=") || (is(after, "(") && is(name, "foreign_keys")) ? SQL_ALONE : SQL_READ;
}

enum sql_kind sql_kind(const char *sql)
{
    struct token t = token_at(sql_skip_blanks(sql));

    if (is(t, "SELECT")) {
        return SQL_READ;
    }
    if (is(t, "INSERT UPDATE DELETE REPLACE") || (is(t, "WITH") && is_followed_by(t, "INTO UPDATE DELETE"))) {
        return SQL_ROWS;
    }
    if (is(t, "CREATE DROP ALTER ANALYZE REINDEX")) {
        return SQL_SCHEMA;
    }
    if (is(t, "PRAGMA")) {
        return pragma_kind(t);
    }
    if (is(t, "SAVEPOINT RELEASE") || (is(t, "ROLLBACK") && is_followed_by(t, "TO"))) {
        return SQL_SAVEPOINT;
    }
    if (is(t, "COMMIT END ROLLBACK")) {
        return SQL_END;
    }
    if (is(t, "BEGIN")) {
        return SQL_BEGIN;
    }
    return is(t, "VACUUM") ? SQL_ALONE : SQL_READ;
}

const char *sql_next_statement(const char *sql)
{
    struct token t = token_at(sql);

    while (t.size > 0) {
        t = next(t);
    }
    return sql_skip_blanks(t.text);
}

bool sql_is_all(const char *sql, enum sql_kind kind)
{
    for (sql = sql_skip_blanks(sql); *sql != '\0'; sql = sql_next_statement(sql)) {
        if (sql_kind(sql) != kind) {
            return false;
        }
    }
    return true;
}

bool sql_inserts_one_row(const char *sql)
{
    struct token t = token_at(sql_skip_blanks(sql));

    if (!is(t, "INSERT REPLACE")) {
        return false;
    }
    while (t.size > 0 && !is(t, "VALUES SELECT WITH")) {
        t = next_outside(t);
    }
    return is(t, "VALUES") && *sql_skip_blanks(next_outside(next(t)).text) == '\0';
}

const char *sql_next_call(const char **sql, size_t *size)
{
    for (struct token t = token_at(*sql); t.size > 0; t = next(t)) {
        if (is(t, "REFERENCES")) {
            t = next(t); /* a table, which its columns may follow */
        } else if (*next(t).text == '(') {
            *sql = t.text + t.size;
            *size = unquoted(t).size;
            return unquoted(t).text;
        }
    }
    return NULL;
}

/* SQLite reads a number that fits into 32 bits, and keeps its lowest byte. A negative one is false. */
static bool is_true(struct token value)
{
    unsigned long long number;

    if (value.size == 0 || *value.text < '0' || *value.text > '9') {
        return is(value, "on yes true");
    }
    number = strtoull(value.text, NULL, strncasecmp(value.text, "0x", 2) == 0 ? 16 : 10);
    return number <= INT32_MAX && (uint8_t)number != 0;
}

bool sql_pragma_with_argument(const char *sql, struct sql_pragma *out)
{
    struct token t = token_at(sql_skip_blanks(sql)), name;

    if (!is(t, "PRAGMA")) {
        return false;
    }
    name = pragma_name(t, &t);
    if (!is(t, "= (")) {
        return false;
    }
    do {
        t = next(t);
    } while (is(t, "= +"));
    *out = (struct sql_pragma){.name = name.text, .name_size = name.size, .is_true = is_true(unquoted(t))};
    return true;
}

bool sql_is_disallowed_pragma(const char *sql)
{
    struct token t = token_at(sql_skip_blanks(sql)), after;

    if (!is(t, "PRAGMA")) {
        return false;
    }
    t = pragma_name(t, &after);
    return is(t, "wal_checkpoint") ||
           (is(after, "= (") && is(t, "journal_mode synchronous wal_autocheckpoint query_only"));
}
