#include "tools/dust/changes/diff/virtual.h"

#include <stdlib.h>

#include "tools/dust/archive/util/buffer.h"
#include "tools/dust/changes/rows/virtual_table.h"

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
    struct token t = token_at(sql_skip_space(sql));
    bool is_found = false;

    for (; !is_found && t.n != 0; t = token_at(sql_skip_space(t.at + t.n))) {
        char *word = token_value(t);

        is_found = word == NULL || sqlite3_stricmp(word, name) == 0;
        free(word);
    }
    return is_found;
}

bool triggers_mention(const struct db_objects *all, const char *word, const char *other)
{
    for (size_t i = 0; i < all->n; i++) {
        const struct db_object *o = &all->at[i];

        if (o->kind == KIND_TRIGGER && sql_mentions(o->sql, word) && (other == NULL || sql_mentions(o->sql, other))) {
            return true;
        }
    }
    return false;
}

bool object_reads(
    const struct db_objects *all, const struct db_object *o, const struct db_object *table, unsigned depth)
{
    for (size_t i = 0; o != NULL && o->kind == KIND_VIEW && depth != 0 && i < all->n; i++) {
        if (&all->at[i] != o && sql_mentions(o->sql, all->at[i].name) &&
            object_reads(all, &all->at[i], table, depth - 1)) {
            return true;
        }
    }
    return o == table;
}

/* Compressed content cannot be written back through the virtual table, so it counts as none. */
int virtual_describe(struct db_object *o, struct err *e)
{
    const struct virtual_table v = virtual_table_parse(o->sql);

    o->kind = v.content == CONTENT_OWN ? KIND_FTS : v.content == CONTENT_EXTERNAL ? KIND_EXTERNAL_FTS : KIND_VIRTUAL;
    o->module = token_value(v.module);
    if (o->module == NULL) {
        return out_of_memory(e);
    }
    if (v.content != CONTENT_EXTERNAL) {
        return DUST_OK;
    }
    o->content = token_value(v.content_table);
    return o->content != NULL ? DUST_OK : out_of_memory(e);
}
