#include "tools/dust/changes/diff/full_text.h"

#include "tools/dust/changes/diff/virtual.h"
#include "tools/dust/common/statement.h"

int64_t index_count_unindexed(sqlite3 *db, const struct db_object *index)
{
    char *sql = sqlite3_mprintf("SELECT " UNINDEXED_SQL, index->content, index->name);
    int64_t n = sql != NULL ? one_int(db, sql, -1) : -1;

    sqlite3_free(sql);
    return n;
}

/* Decides whether the index is what a rebuild would make. The check writes nothing. If it cannot run, as with a
 * tokenizer that only the application has, the numbers of rows decide. */
bool index_is_whole(sqlite3 *db, const struct db_objects *all, const struct db_object *index, const char *mark)
{
    char *sql = sqlite3_mprintf(sqlite3_stricmp(index->module, "fts5") == 0
                                    ? "%s INSERT INTO main.\"%w\"(\"%w\", rank) VALUES('integrity-check', 1)"
                                    : "%s INSERT INTO main.\"%w\"(\"%w\") VALUES('integrity-check')",
        mark, index->name, index->name);
    int rc = sql != NULL ? sqlite3_exec(db, sql, NULL, NULL, NULL) & 0xff : SQLITE_NOMEM;

    sqlite3_free(sql);
    if (rc == SQLITE_OK || rc == SQLITE_CORRUPT) {
        return rc == SQLITE_OK;
    }
    return objects_find(all, index->content) != NULL && index_count_unindexed(db, index) <= 0;
}

/* Decides whether the table is the index's external content, or that is a view of it. */
static bool is_content(const struct db_objects *all, const struct db_object *table, const struct db_object *index)
{
    return index->content != NULL && object_reads(all, objects_find(all, index->content), table, VIEW_DEPTH_MAX);
}

/* Decides whether a virtual table that is not rebuilt refers to the table's rowids. One that no trigger fills is
 * written by the application, which may have used the rowids of any table. */
static enum rowid_use find_rowid_use(
    const struct db_objects *all, const struct db_object *table, const struct db_object *v)
{
    static const char *const words[] = {"rowid", "_rowid_", "oid", "docid"};

    if (v->content != NULL) {
        return is_content(all, table, v) ? ROWIDS_USED : ROWIDS_UNUSED;
    }
    if (!triggers_mention(all, v->name, NULL)) {
        return v->has_changed ? ROWIDS_MAY_BE_USED : ROWIDS_UNUSED;
    }
    for (size_t i = 0; i < sizeof words / sizeof *words; i++) {
        if (triggers_mention(all, table->name, words[i])) {
            return ROWIDS_USED;
        }
    }
    return ROWIDS_UNUSED;
}

/* Notes what a virtual table that is not rebuilt needs of a table, and refuses a --table that parts the two. */
static int tie_table(struct changeset *c, struct db_object *table, const struct db_object *v, struct err *e)
{
    enum rowid_use use = find_rowid_use(&c->to, table, v);
    bool is_chosen = table_is_chosen(c->only_tables, table);
    bool is_parted = table->has_changed && v->has_changed && is_chosen != table_is_chosen(c->only_tables, v);

    /* A changed virtual table that --table leaves out keeps referring to the present rowids. */
    if (use > table->rowid_use && (!v->has_changed || table_is_chosen(c->only_tables, v))) {
        table->rowid_use = use;
    }
    if (is_parted && sqlite3_strnicmp(v->module, "fts", 3) == 0 &&
        (is_content(&c->to, table, v) || triggers_mention(&c->to, table->name, v->name))) {
        return err_set(e, DUST_REFUSED,
            "the full-text table %s indexes %s, and both have changed, so writing only one would leave the search "
            "wrong. Add --table %s",
            v->name, table->name, is_chosen ? v->name : table->name);
    }
    return DUST_OK;
}

int full_text_plan(struct changeset *c, struct err *e)
{
    int rv = DUST_OK;

    for (size_t k = 0; k < c->to.n; k++) {
        struct db_object *v = &c->to.at[k];
        bool is_affected = v->has_changed;

        /* The check reads all the text, so it is made only where a rebuild is in question. */
        for (size_t i = 0; v->kind == KIND_EXTERNAL_FTS && i < c->to.n; i++) {
            is_affected = is_affected || (c->to.at[i].has_changed && is_content(&c->to, &c->to.at[i], v));
        }
        if (v->kind == KIND_EXTERNAL_FTS && is_affected && !index_is_whole(c->to_db, &c->to, v, "")) {
            v->kind = KIND_VIRTUAL;
        }
        for (size_t i = 0; rv == DUST_OK && (v->kind == KIND_FTS || v->kind == KIND_VIRTUAL) && i < c->to.n; i++) {
            rv = c->to.at[i].kind == KIND_TABLE ? tie_table(c, &c->to.at[i], v, e) : DUST_OK;
        }
    }
    return rv;
}
