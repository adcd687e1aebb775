#include "tools/dust/http/util/keywords.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "tools/dust/common/sql_blank.h"
#include "vfs/util/sql_scan.h"

/* Skips white space, comments and byte order marks. */
static const char *skip_space(const char *p)
{
    return p + sql_blank_size(p);
}

const char *sql_skip_blanks(const char *sql)
{
    for (sql = skip_space(sql); *sql == ';';) {
        sql = skip_space(sql + 1);
    }
    return sql;
}

/* Returns the first token from `p` on, which is empty at the end of the statement. A doubled quote ends a token. */
static struct token token_from(const char *p)
{
    p = skip_space(p);
    if (sql_is_quote(*p)) {
        return (struct token){p, (size_t)(sql_skip_quotes(p) - p)};
    }
    return *p == ';' ? (struct token){p, 0} : token_at(p);
}

static struct token next(struct token t)
{
    return token_from(t.at + t.n);
}

/* The next token that is not inside parentheses which `t` opens. */
static struct token next_outside(struct token t)
{
    size_t depth = 0;

    do {
        depth += *t.at == '(';
        depth -= *t.at == ')' && depth > 0;
        t = next(t);
    } while (depth > 0 && t.n > 0);
    return t;
}

static bool is(struct token t, const char *words)
{
    return sql_word_is(t.at, t.n, words);
}

static struct token unquoted(struct token t)
{
    return t.n >= 2 && !sql_is_word_byte(*t.at) ? (struct token){t.at + 1, t.n - 2} : t;
}

/* Decides whether one of the words comes in the rest of the statement, outside parentheses. */
static bool is_followed_by(struct token t, const char *words)
{
    while (t.n > 0 && !is(t, words)) {
        t = next_outside(t);
    }
    return t.n > 0;
}

/* The PRAGMA's name, without a schema or quotes. *after is the token after it. */
static struct token pragma_name(struct token pragma, struct token *after)
{
    struct token name = next(pragma);

    if (*next(name).at == '.') {
        name = next(next(name));
    }
    *after = next(name);
    return unquoted(name);
}

/* Classifies a PRAGMA: as a write that can be part of a transaction, as a setting, or as a read. */
static enum sql_kind pragma_kind(struct token pragma)
{
    struct token after, name = pragma_name(pragma, &after);

    if (is(name, "optimize incremental_vacuum") ||
        (is(after, "= (") && is(name, "user_version application_id defer_foreign_keys"))) {
        return SQL_SCHEMA;
    }
    return is(after, "=") || (is(after, "(") && is(name, "foreign_keys")) ? SQL_ALONE : SQL_READ;
}

/* Classifies the first statement by its keywords, without preparing it. */
enum sql_kind sql_kind(const char *sql)
{
    struct token t = token_from(sql_skip_blanks(sql));

    if (is(t, "SELECT")) {
        return SQL_READ;
    }

    /* WITH can begin a query or a write. Only the keyword after its subqueries tells which. */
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

bool sql_begins_with(const char *sql, const char *const *words)
{
    for (struct token t = token_from(sql_skip_blanks(sql)); *words != NULL && is(t, *words); t = next(t)) {
        words++;
    }
    return *words == NULL;
}

const char *sql_next_statement(const char *sql)
{
    struct token t = token_from(sql);

    while (t.n > 0) {
        t = next(t);
    }
    return sql_skip_blanks(t.at);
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
    struct token t = token_from(sql_skip_blanks(sql));

    if (!is(t, "INSERT REPLACE")) {
        return false;
    }
    while (t.n > 0 && !is(t, "VALUES SELECT WITH")) {
        t = next_outside(t);
    }

    /* Nothing may follow the first parenthesis: no further row, no upsert and no RETURNING. */
    return is(t, "VALUES") && *sql_skip_blanks(next_outside(next(t)).at) == '\0';
}

const char *sql_next_call(const char **sql, size_t *size)
{
    for (struct token t = token_from(*sql); t.n > 0; t = next(t)) {
        if (is(t, "REFERENCES")) {
            t = next(t); /* a table, which its columns may follow */
        } else if (*next(t).at == '(') {
            *sql = t.at + t.n;
            *size = unquoted(t).n;
            return unquoted(t).at;
        }
    }
    return NULL;
}

/* Reads the argument of a PRAGMA as a boolean, as SQLite does. SQLite reads a number that fits into 32 bits, and keeps
 * its lowest byte. A negative one is false. */
static bool is_true(struct token value)
{
    unsigned long long number;

    if (value.n == 0 || *value.at < '0' || *value.at > '9') {
        return is(value, "on yes true");
    }
    number = strtoull(value.at, NULL, strncasecmp(value.at, "0x", 2) == 0 ? 16 : 10);
    return number <= INT32_MAX && (uint8_t)number != 0;
}

/* Recognizes a PRAGMA with an argument, and gives its name and whether the argument means true. */
bool sql_pragma_with_argument(const char *sql, struct sql_pragma *out)
{
    struct token t = token_from(sql_skip_blanks(sql)), name;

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
    *out = (struct sql_pragma){.name = name.at, .name_size = name.n, .is_true = is_true(unquoted(t))};
    return true;
}

bool sql_is_disallowed_pragma(const char *sql)
{
    struct token t = token_from(sql_skip_blanks(sql)), after;

    if (!is(t, "PRAGMA")) {
        return false;
    }
    t = pragma_name(t, &after);
    return is(t, "wal_checkpoint") ||
           (is(after, "= (") && is(t, "journal_mode synchronous wal_autocheckpoint query_only"));
}
