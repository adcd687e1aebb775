#include "tools/changes/diff/virtual.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/archive/util/buffer.h"

#define QUOTES "'\"`["

struct token {
    const char *text;
    size_t len; /* 0: the end */
};

static const char *skip_space(const char *p)
{
    for (;;) {
        p += strspn(p, " \t\n\f\r");
        if (strncmp(p, "--", 2) == 0) {
            p += strcspn(p, "\n");
        } else if (strncmp(p, "/*", 2) == 0) {
            const char *end = strstr(p + 2, "*/");

            p = end != NULL ? end + 2 : p + strlen(p);
        } else {
            return p;
        }
    }
}

static bool is_quote(char c)
{
    return c != '\0' && strchr(QUOTES, c) != NULL;
}

static const char *skip_quoted(const char *p)
{
    int close = *p == '[' ? ']' : *p;

    do {
        p = strchrnul(p + 1, close);
        p += *p != '\0';
    } while (*p == close && close != ']');
    return p;
}

static struct token token_after(struct token t)
{
    const char *p = skip_space(t.text + t.len);
    size_t len = is_quote(*p) ? (size_t)(skip_quoted(p) - p) : strcspn(p, " \t\n\f\r(),.;=-/" QUOTES);

    return (struct token){p, len != 0 || *p == '\0' ? len : 1};
}

static bool token_is(struct token t, const char *word)
{
    return t.len == strlen(word) && sqlite3_strnicmp(t.text, word, (int)t.len) == 0;
}

/* Without its quotes. NULL: out of memory. */
static char *token_value(struct token t)
{
    char *value = malloc(t.len + 1), *out = value;
    size_t quoted = t.len >= 2 && is_quote(t.text[0]);

    for (size_t i = quoted; value != NULL && i < t.len - quoted; i++) {
        *out++ = t.text[i];
        i += quoted && t.text[i] == t.text[0] && t.text[0] != '[';
    }
    if (value != NULL) {
        *out = '\0';
    }
    return value;
}

bool sql_mentions(const char *sql, const char *name)
{
    bool is_found = false;

    for (struct token t = token_after((struct token){sql, 0}); !is_found && t.len != 0; t = token_after(t)) {
        char *word = token_value(t);

        is_found = word == NULL || sqlite3_stricmp(word, name) == 0;
        free(word);
    }
    return is_found;
}

static bool module_is(const struct db_object *o, const char *name)
{
    return sqlite3_stricmp(o->module, name) == 0;
}

/* FTS5 takes any beginning of an option's name, and FTS3 has no options. */
static bool names_option(const struct db_object *o, struct token t, const char *option)
{
    return module_is(o, "fts5") ? t.len <= strlen(option) && sqlite3_strnicmp(t.text, option, (int)t.len) == 0
                                : module_is(o, "fts4") && token_is(t, option);
}

/* The value of an option. Its length is 0 if there is no such option. */
static struct token option_value(const struct db_object *o, struct token t, const char *option)
{
    for (; t.len != 0; t = token_after(t)) {
        struct token name = token_after(t), sign = token_after(name);

        if ((token_is(t, "(") || token_is(t, ",")) && token_is(sign, "=") && names_option(o, name, option)) {
            return token_after(sign);
        }
    }
    return t;
}

/* Compressed content cannot be written back through the virtual table, so it counts as none. */
static int describe_fts(struct db_object *o, struct token t, struct err *e)
{
    struct token content = option_value(o, t, "content");

    if (content.len == 0) {
        o->kind = module_is(o, "fts4") && option_value(o, t, "compress").len != 0 ? KIND_VIRTUAL : KIND_FTS;
        return DUST_OK;
    }
    o->content = token_is(content, ",") || token_is(content, ")") ? strdup("") : token_value(content);
    o->kind = o->content != NULL && o->content[0] != '\0' ? KIND_EXTERNAL_FTS : KIND_VIRTUAL;
    return o->content != NULL ? DUST_OK : out_of_memory(e);
}

int virtual_describe(struct db_object *o, struct err *e)
{
    struct token t = token_after((struct token){o->sql, 0});

    while (t.len != 0 && !token_is(t, "using")) {
        t = token_after(t);
    }
    t = token_after(t);
    o->kind = KIND_VIRTUAL;
    o->module = token_value(t);
    if (o->module == NULL) {
        return out_of_memory(e);
    }
    return module_is(o, "fts3") || module_is(o, "fts4") || module_is(o, "fts5") ? describe_fts(o, t, e) : DUST_OK;
}

bool virtual_owns(const struct db_object *o, const char *table)
{
    static const struct {
        const char *module, *suffixes;
    } known[] = {
        {"fts3", " content segments segdir stat "},
        {"fts4", " content segments segdir stat docsize "},
        {"fts5", " content data idx docsize config "},
        {"rtree", " node rowid parent "},
        {"rtree_i32", " node rowid parent "},
        {"geopoly", " node rowid parent "},
        {"fts3tokenize", ""},
        {"fts4aux", ""},
        {"fts5vocab", ""},
        {"dbstat", ""},
    };
    size_t n = strlen(o->name);
    char suffix[16];

    if (sqlite3_strnicmp(table, o->name, (int)n) != 0 || table[n] != '_') {
        return false;
    }
    snprintf(suffix, sizeof suffix, " %s ", table + n + 1);
    for (size_t i = 0; i < sizeof known / sizeof *known; i++) {
        if (module_is(o, known[i].module)) {
            return strcasestr(known[i].suffixes, suffix) != NULL &&
                   (o->kind != KIND_EXTERNAL_FTS || strcasecmp(suffix, " content ") != 0);
        }
    }
    return true;
}
