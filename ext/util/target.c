#include "ext/util/target.h"

#include <ctype.h>
#include <stddef.h>
#include <string.h>
#include <strings.h>

static const char *skip_blanks(const char *s)
{
    for (;;) {
        const char *end;

        s += strspn(s, " \t\r\n\f");
        if (s[0] == '-' && s[1] == '-') {
            s += strcspn(s, "\n");
        } else if (s[0] == '/' && s[1] == '*') {
            end = strstr(s + 2, "*/");
            s = end != NULL ? end + 2 : s + strlen(s);
        } else {
            return s;
        }
    }
}

/* With its quotes, if it has any. */
static size_t length_of_quoted(const char *s)
{
    char quote = s[0] == '[' ? ']' : s[0];
    size_t n = 1;

    while (s[n] != '\0' && (s[n] != quote || (quote != ']' && s[n + 1] == quote))) {
        n += s[n] == quote ? 2 : 1;
    }
    return n + (s[n] != '\0');
}

struct token next_token(const char **sql)
{
    const char *s = skip_blanks(*sql);
    size_t n = 0;

    if (*s != '\0' && strchr("\"'`[", *s) != NULL) {
        n = length_of_quoted(s);
    } else {
        while (isalnum((unsigned char)s[n]) || s[n] == '_' || s[n] == '$' || (unsigned char)s[n] >= 0x80) {
            n++;
        }
        n += n == 0 && *s != '\0';
    }
    *sql = s + n;
    return (struct token){s, n};
}

static bool is(struct token t, const char *word)
{
    return t.n == strlen(word) && strncasecmp(t.at, word, t.n) == 0;
}

/* Without the quotes; "" if it is too long. */
static void copy_name(struct token t, char *name)
{
    bool quoted = t.n >= 2 && strchr("\"'`[", t.at[0]) != NULL;
    size_t n = 0;

    for (size_t i = quoted; i < t.n - quoted && t.n < TARGET_NAME_MAX; i++) {
        name[n++] = t.at[i];
        i += quoted && t.at[0] != '[' && t.at[i] == t.at[0]; /* a quote is written twice */
    }
    name[n] = '\0';
}

struct token first_token(const char **sql)
{
    struct token token;

    do {
        token = next_token(sql);
    } while (is(token, ";"));
    return token;
}

bool is_vacuum(const char *sql)
{
    return may_begin_with(sql, 'V') && is(first_token(&sql), "VACUUM");
}

bool is_vacuum_into(const char *sql)
{
    return may_begin_with(sql, 'V') && is(first_token(&sql), "VACUUM") &&
           (is(next_token(&sql), "INTO") || is(next_token(&sql), "INTO"));
}

/* A name, and the one of its schema before it. The text goes on behind them, and maybe a token more. */
static void take_names(struct token token, const char **sql, struct target *t)
{
    t->schema[0] = '\0';
    copy_name(token, t->table);
    if (is(next_token(sql), ".")) {
        strcpy(t->schema, t->table);
        copy_name(next_token(sql), t->table);
    }
}

bool creates(const char *sql, struct target *t)
{
    struct token token = first_token(&sql);
    bool temp;

    if (!is(token, "CREATE")) {
        return false;
    }
    token = next_token(&sql);
    temp = is(token, "TEMP") || is(token, "TEMPORARY");
    if (temp) {
        token = next_token(&sql);
    }
    if (is(token, "UNIQUE")) {
        token = next_token(&sql);
    }
    if (!is(token, "TABLE") && !is(token, "INDEX")) {
        return false;
    }
    token = next_token(&sql);
    if (is(token, "IF")) {
        next_token(&sql); /* NOT */
        next_token(&sql); /* EXISTS */
        token = next_token(&sql);
    }
    take_names(token, &sql, t);
    if (temp || t->schema[0] == '\0') {
        strcpy(t->schema, temp ? "temp" : "main");
    }
    return true;
}

bool target_of(const char *sql, struct target *t)
{
    struct token token = first_token(&sql);
    int depth = 0;

    if (is(token, "WITH")) { /* what it defines is in brackets */
        while (token.n != 0 && !(depth == 0 && (is(token, "INSERT") || is(token, "REPLACE") || is(token, "UPDATE") ||
                                                   is(token, "DELETE") || is(token, "SELECT")))) {
            depth += is(token, "(") - is(token, ")");
            token = next_token(&sql);
        }
    }
    if (!is(token, "INSERT") && !is(token, "REPLACE") && !is(token, "UPDATE") && !is(token, "DELETE")) {
        return false;
    }
    token = next_token(&sql);
    if (is(token, "OR")) {
        next_token(&sql);
        token = next_token(&sql);
    }
    if (is(token, "INTO") || is(token, "FROM")) {
        token = next_token(&sql);
    }
    take_names(token, &sql, t);
    return true;
}

bool begins_with(const char *sql, const char *word)
{
    return is(first_token(&sql), word);
}

bool is_commit(const char *sql)
{
    struct token t = first_token(&sql);

    return is(t, "COMMIT") || is(t, "END");
}

bool is_rollback(const char *sql)
{
    struct token t = first_token(&sql);

    if (!is(t, "ROLLBACK")) {
        return false;
    }
    t = next_token(&sql);
    return !is(is(t, "TRANSACTION") ? next_token(&sql) : t, "TO");
}
