#include "tools/dust/member/sql_intent.h"

#include <stdbool.h>
#include <string.h>

#include "vfs/util/sql_scan.h"

#define WRITING_WORDS "alter create delete drop insert into update" /* all are reserved; REPLACE has an INTO */
#define STORED_PRAGMAS "application_id auto_vacuum journal_mode page_size schema_version user_version"

static const char *skip_past(const char *at, const char *end)
{
    const char *found = strstr(at, end);

    return found != NULL ? found + strlen(end) : at + strlen(at);
}

static const char *skip_space(const char *at)
{
    for (;;) {
        at += strspn(at, " \t\r\n\f");
        if (strncmp(at, "--", 2) == 0) {
            at = skip_past(at, "\n");
        } else if (strncmp(at, "/*", 2) == 0) {
            at = skip_past(at + 2, "*/");
        } else {
            return at;
        }
    }
}

/* Returns the token after `before`: a quoted name or string, a word, or a single character. */
static struct token next(struct token before)
{
    const char *at = skip_space(before.at + before.n);

    return sql_is_quote(*at) ? (struct token){at, (size_t)(sql_skip_quotes(at) - at)} : token_at(at);
}

/* Spaces separate the words. */
static bool is_among(struct token t, const char *words)
{
    return sql_word_is(t.at, t.n, words);
}

/* Returns whether the token `t` shows that its statement writes. `verb` is the first token of the statement that `t` is
 * in. */
static bool shows_write(struct token verb, struct token t)
{
    if (is_among(verb, "explain vacuum") || (is_among(verb, "create") && is_among(next(verb), "temp temporary"))) {
        return false;
    }
    if (is_among(verb, "pragma")) {
        return is_among(t, STORED_PRAGMAS) && is_among(next(t), "= (");
    }
    return is_among(verb, "analyze reindex") || is_among(t, WRITING_WORDS);
}

enum sql_intent sql_intent_of(const char *sql)
{
    struct token verb = next((struct token){sql, 0});
    enum sql_intent intent = SQL_READS;

    for (struct token t = verb; t.n != 0; t = next(t)) {
        if (is_among(t, ";")) {
            verb = next(t);
        } else if (shows_write(verb, t)) {
            return SQL_WRITES;
        } else if (is_among(verb, "vacuum")) {
            intent = SQL_VACUUMS;
        }
    }
    return intent;
}
