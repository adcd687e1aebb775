/* SQLite itself goes by the name, and so takes a user's docs_content for a part of the full-text table docs that only
 * indexes it. Here a table is a module's own if the module makes one of that name, with these arguments and that shape. */
#include "tools/dust/changes/rows/virtual_table.h"

#include <sqlite3.h>

enum module { FTS3 = 1, FTS4 = 2, FTS5 = 4, RTREE = 8, WITHOUT_TABLES = 16, UNKNOWN_MODULE = 32 };

static const struct {
    const char *name;
    enum module module;
} modules[] = {{"fts3", FTS3}, {"fts4", FTS4}, {"fts5", FTS5}, {"rtree", RTREE}, {"rtree_i32", RTREE},
    {"geopoly", RTREE}, {"fts3tokenize", WITHOUT_TABLES}, {"fts4aux", WITHOUT_TABLES}, {"fts5vocab", WITHOUT_TABLES},
    {"dbstat", WITHOUT_TABLES}, {"sqlite_dbpage", WITHOUT_TABLES}, {"csv", WITHOUT_TABLES}, {"zipfile", WITHOUT_TABLES},
    {"unionvtab", WITHOUT_TABLES}, {"swarmvtab", WITHOUT_TABLES}};

/* Some arguments add columns, so only the beginning of such a definition is listed. */
static const struct {
    unsigned modules;
    const char *suffix, *shape;
} own_tables[] = {
    {FTS3 | FTS4, "content", "(docid INTEGER PRIMARY KEY,"},
    {FTS3 | FTS4, "segments", "(blockid INTEGER PRIMARY KEY, block BLOB)"},
    {FTS3 | FTS4, "segdir", "(level INTEGER, idx INTEGER, start_block INTEGER,"},
    {FTS3 | FTS4, "stat", "(id INTEGER PRIMARY KEY, value BLOB)"}, /* FTS3 makes it only when it first needs it */
    {FTS4, "docsize", "(docid INTEGER PRIMARY KEY, size BLOB)"},
    {FTS5, "content", "(id INTEGER PRIMARY KEY,"},
    {FTS5, "data", "(id INTEGER PRIMARY KEY, block BLOB)"},
    {FTS5, "idx", "(segid, term, pgno,"},
    {FTS5, "docsize", "(id INTEGER PRIMARY KEY, sz BLOB"},
    {FTS5, "config", "(k PRIMARY KEY, v)"},
    {RTREE, "node", "(nodeno INTEGER PRIMARY KEY, data"},
    {RTREE, "parent", "(nodeno INTEGER PRIMARY KEY, parentnode"},
    {RTREE, "rowid", "(rowid INTEGER PRIMARY KEY, nodeno"},
};

/* Returns the next token. A module's arguments are not SQL, so a word may have more kinds of characters. */
static struct token token_after(struct token t)
{
    const char *p = sql_skip_space(t.at + t.n);
    size_t n = strcspn(p, " \t\n\f\r(),.;=-/'\"`[");

    return n != 0 ? (struct token){p, n} : token_at(p);
}

static struct token first_token(const char *text)
{
    return token_after((struct token){text, 0});
}

/* Decides whether the token is this word, with or without quotes. */
static bool token_means(struct token t, const char *word)
{
    return token_is(t.n >= 2 && sql_is_quote(*t.at) ? (struct token){t.at + 1, t.n - 2} : t, word);
}

static enum module module_of(struct token name)
{
    for (size_t i = 0; i < sizeof modules / sizeof *modules; i++) {
        if (token_means(name, modules[i].name)) {
            return modules[i].module;
        }
    }
    return UNKNOWN_MODULE;
}

/* Decides whether the module takes the token for this option. FTS5 takes any beginning of an option's name, for the
 * first option in this order that has it. FTS3 has no options. */
static bool names_option(enum module module, struct token t, const char *option)
{
    static const char *const fts5_options[] = {"content", "contentless_delete", "contentless_unindexed", "columnsize"};

    for (size_t i = 0; module == FTS5 && i < sizeof fts5_options / sizeof *fts5_options; i++) {
        if (strncasecmp(t.at, fts5_options[i], t.n) == 0) {
            return strcmp(fts5_options[i], option) == 0;
        }
    }
    return module == FTS4 && token_is(t, option);
}

/* The token after the option's last equals sign. Its length is 0 if there is no such option. */
static struct token option_value(const struct virtual_table *v, const char *option)
{
    enum module module = module_of(v->module);
    struct token value = {"", 0};

    for (struct token t = v->module; t.n != 0; t = token_after(t)) {
        struct token name = token_after(t), sign = token_after(name);

        if ((token_is(t, "(") || token_is(t, ",")) && token_is(sign, "=") && names_option(module, name, option)) {
            value = token_after(sign);
        }
    }
    return value;
}

/* Finds the module in a CREATE VIRTUAL TABLE statement and, for a full-text table, where its content is kept. */
struct virtual_table virtual_table_parse(const char *sql)
{
    struct token t = first_token(sql), content;
    struct virtual_table v = {.content = CONTENT_NONE};

    while (t.n != 0 && !token_is(t, "using")) {
        t = token_after(t);
    }
    v.module = token_after(t);
    if ((module_of(v.module) & (FTS3 | FTS4 | FTS5)) == 0) {
        return v;
    }

    /* Without this option the table keeps its own text. An empty value means none, and any other names a table. */
    content = option_value(&v, "content");
    if (content.n == 0) {
        v.content = option_value(&v, "compress").n != 0 ? CONTENT_COMPRESSED : CONTENT_OWN;
    } else if (!token_is(content, ",") && !token_is(content, ")") && !token_means(content, "")) {
        v.content = CONTENT_EXTERNAL;
        v.content_table = content;
    }
    return v;
}

/* Do the arguments leave this table of the module in? */
static bool is_made(const struct virtual_table *v, const char *suffix)
{
    if (strcmp(suffix, "content") == 0) {
        return v->content == CONTENT_OWN || v->content == CONTENT_COMPRESSED ||
               token_means(option_value(v, "contentless_unindexed"), "1");
    }
    if (strcmp(suffix, "docsize") == 0) {
        return !token_means(option_value(v, "columnsize"), "0") && !token_means(option_value(v, "matchinfo"), "fts3");
    }
    return true;
}

/* Returns the table's name in a definition. sqlite_schema has the name directly after CREATE TABLE. */
static struct token name_in(const char *sql)
{
    return token_after(token_after(first_token(sql)));
}

/* Decides whether the tokens after the table's name begin with those of `shape`. */
static bool has_shape(const char *sql, const char *shape)
{
    struct token t = name_in(sql);

    for (struct token wanted = first_token(shape); wanted.n != 0; wanted = token_after(wanted)) {
        t = token_after(t);
        if (t.n != wanted.n || strncasecmp(t.at, wanted.at, t.n) != 0) {
            return false;
        }
    }
    return true;
}

/* Decides whether a table is a shadow table of a virtual table, and whether it holds the content or the index. */
enum table_role virtual_table_role(const char *virtual_name, const char *virtual_sql, const char *name, const char *sql)
{
    size_t n = strlen(virtual_name);
    struct virtual_table v;
    enum module module;

    if (sqlite3_strnicmp(name, virtual_name, (int)n) != 0 || name[n] != '_') {
        return ROLE_NONE;
    }
    v = virtual_table_parse(virtual_sql);
    module = module_of(v.module);
    if (module == UNKNOWN_MODULE) {
        /* A module has to quote a name that it makes from the user's. */
        return sql_is_quote(*name_in(sql).at) ? ROLE_UNKNOWN : ROLE_NONE;
    }
    for (size_t i = 0; i < sizeof own_tables / sizeof *own_tables; i++) {
        const char *suffix = own_tables[i].suffix;

        if ((own_tables[i].modules & module) != 0 && sqlite3_stricmp(name + n + 1, suffix) == 0 &&
            is_made(&v, suffix) && has_shape(sql, own_tables[i].shape)) {
            return strcmp(suffix, "content") == 0 ? ROLE_CONTENT : ROLE_INDEX;
        }
    }
    return ROLE_NONE;
}

/* The tables of sqlite-vec's module. A suffix is a pattern for GLOB. Those without a shape are left for its later versions. */
static const struct {
    const char *suffix, *shape;
} vec0_tables[] = {
    {"info", "(key TEXT PRIMARY KEY, value ANY)"},
    {"chunks", "(chunk_id INTEGER PRIMARY KEY AUTOINCREMENT, size INTEGER NOT NULL,"},
    {"rowids", "(rowid INTEGER PRIMARY KEY AUTOINCREMENT, id"}, {"auxiliary", "(rowid INTEGER PRIMARY KEY, value00"},
    {"vector_chunks[0-9][0-9]", "(rowid PRIMARY KEY, vectors BLOB NOT NULL)"},
    {"metadatachunks[0-9][0-9]", "(rowid PRIMARY KEY, data BLOB NOT NULL)"},
    {"metadatatext[0-9][0-9]", "(rowid PRIMARY KEY, data TEXT)"},
    {"*[a-z][0-9][0-9]", NULL}, /* it numbers the tables that it makes for a column */
};

enum storage_verdict virtual_table_storage(const char *virtual_sql, const char *suffix, const char *sql)
{
    if (!token_means(virtual_table_parse(virtual_sql).module, "vec0")) {
        return STORAGE_POSSIBLE;
    }
    for (size_t i = 0; i < sizeof vec0_tables / sizeof *vec0_tables; i++) {
        const char *shape = vec0_tables[i].shape;

        if (sqlite3_strglob(vec0_tables[i].suffix, suffix) == 0) {
            return shape != NULL && has_shape(sql, shape) ? STORAGE_CERTAIN : STORAGE_POSSIBLE;
        }
    }
    return STORAGE_NO;
}
