#include "ext/util/target.h"

#include <string.h>

struct token next_token(const char **sql)
{
    struct token t = token_at(sql_skip_space(*sql));

    *sql = t.at + t.n;
    return t;
}

/* Without the quotes; "" if it is too long. */
static void copy_name(struct token t, char *name)
{
    token_copy((struct token){t.at, t.n < TARGET_NAME_MAX ? t.n : 0}, name);
}

struct token first_token(const char **sql)
{
    struct token token;

    do {
        token = next_token(sql);
    } while (token_is(token, ";"));
    return token;
}

bool is_vacuum(const char *sql)
{
    return may_begin_with(sql, 'V') && token_is(first_token(&sql), "VACUUM");
}

bool is_vacuum_into(const char *sql)
{
    return may_begin_with(sql, 'V') && token_is(first_token(&sql), "VACUUM") &&
           (token_is(next_token(&sql), "INTO") || token_is(next_token(&sql), "INTO"));
}

/* Copies the next token into `out`. If the token does not fit, `out` is empty. */
static void copy_next(const char **sql, char out[TARGET_NAME_MAX])
{
    struct token t = next_token(sql);

    token_copy((struct token){t.at, t.n < TARGET_NAME_MAX ? t.n : 0}, out);
}

bool pragma_of(const char *sql, struct pragma_text *out)
{
    struct token after;

    if (!may_begin_with(sql, 'P') || !token_is(first_token(&sql), "PRAGMA")) {
        return false;
    }
    out->schema[0] = out->value[0] = '\0';
    copy_next(&sql, out->name);
    after = next_token(&sql);
    if (token_is(after, ".")) {
        memcpy(out->schema, out->name, sizeof out->name);
        copy_next(&sql, out->name);
        after = next_token(&sql);
    }
    if (token_is(after, "(") || token_is(after, "=")) {
        copy_next(&sql, out->value);
    }
    return true;
}

/* A name, and the one of its schema before it. The text goes on behind them, and maybe a token more. */
static void take_names(struct token token, const char **sql, struct target *t)
{
    t->schema[0] = '\0';
    copy_name(token, t->table);
    if (token_is(next_token(sql), ".")) {
        strcpy(t->schema, t->table);
        copy_name(next_token(sql), t->table);
    }
}

bool creates(const char *sql, struct target *t)
{
    struct token token = first_token(&sql);
    bool temp;

    if (!token_is(token, "CREATE")) {
        return false;
    }
    token = next_token(&sql);
    temp = token_is(token, "TEMP") || token_is(token, "TEMPORARY");
    if (temp) {
        token = next_token(&sql);
    }
    if (token_is(token, "UNIQUE")) {
        token = next_token(&sql);
    }
    if (!token_is(token, "TABLE") && !token_is(token, "INDEX")) {
        return false;
    }
    token = next_token(&sql);
    if (token_is(token, "IF")) {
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

static bool changes_rows(struct token t)
{
    return token_is(t, "INSERT") || token_is(t, "REPLACE") || token_is(t, "UPDATE") || token_is(t, "DELETE");
}

bool target_of(const char *sql, struct target *t)
{
    struct token token = first_token(&sql);
    int depth = 0;

    if (token_is(token, "WITH")) { /* what it defines is in brackets */
        while (token.n != 0 && !(depth == 0 && (changes_rows(token) || token_is(token, "SELECT")))) {
            depth += token_is(token, "(") - token_is(token, ")");
            token = next_token(&sql);
        }
    }
    if (!changes_rows(token)) {
        return false;
    }
    token = next_token(&sql);
    if (token_is(token, "OR")) {
        next_token(&sql);
        token = next_token(&sql);
    }
    if (token_is(token, "INTO") || token_is(token, "FROM")) {
        token = next_token(&sql);
    }
    take_names(token, &sql, t);
    return true;
}

bool begins_with(const char *sql, const char *word)
{
    return token_is(first_token(&sql), word);
}

bool is_commit(const char *sql)
{
    struct token t = first_token(&sql);

    return token_is(t, "COMMIT") || token_is(t, "END");
}

bool is_rollback(const char *sql)
{
    struct token t = first_token(&sql);

    if (!token_is(t, "ROLLBACK")) {
        return false;
    }

    /* ROLLBACK [TRANSACTION [name]] [TO savepoint] */
    for (int i = 0; i < 3 && !token_is(t, "TO"); i++) {
        t = next_token(&sql);
    }
    return !token_is(t, "TO");
}
