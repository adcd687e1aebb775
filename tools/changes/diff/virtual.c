#include "tools/changes/diff/virtual.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/archive/util/buffer.h"
#include "vfs/util/sql_scan.h"

/* A module's arguments are not SQL, so a word may have more kinds of characters. */
static struct token token_after(struct token t)
{
    const char *p = sql_skip_space(t.at + t.n);
    size_t n = strcspn(p, " \t\n\f\r(),.;=-/'\"`[");

    return n != 0 ? (struct token){p, n} : token_at(p);
}

/* Without its quotes. NULL: out of memory. */
static char *token_value(struct token t)
{
    char *value = malloc(t.n + 1);

    if (value != NULL) {
        token_copy(t, value);
    }
    return value;
}

bool sql_mentions(const char *sql, const char *name)
{
    bool is_found = false;

    for (struct token t = token_after((struct token){sql, 0}); !is_found && t.n != 0; t = token_after(t)) {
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
    return module_is(o, "fts5") ? t.n <= strlen(option) && sqlite3_strnicmp(t.at, option, (int)t.n) == 0
                                : module_is(o, "fts4") && token_is(t, option);
}

/* The value of an option. Its length is 0 if there is no such option. */
static struct token option_value(const struct db_object *o, struct token t, const char *option)
{
    for (; t.n != 0; t = token_after(t)) {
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

    if (content.n == 0) {
        o->kind = module_is(o, "fts4") && option_value(o, t, "compress").n != 0 ? KIND_VIRTUAL : KIND_FTS;
        return DUST_OK;
    }
    o->content = token_is(content, ",") || token_is(content, ")") ? strdup("") : token_value(content);
    o->kind = o->content != NULL && o->content[0] != '\0' ? KIND_EXTERNAL_FTS : KIND_VIRTUAL;
    return o->content != NULL ? DUST_OK : out_of_memory(e);
}

int virtual_describe(struct db_object *o, struct err *e)
{
    struct token t = token_after((struct token){o->sql, 0});

    while (t.n != 0 && !token_is(t, "using")) {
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
