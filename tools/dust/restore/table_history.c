/* The archive's library keeps the copies (tools/dust/archive/restore/copies.c), and hands each transaction's two versions to the
 * decoder here. The counts are those of `dust diff`: a full-text table has the rows of its content, and of any other
 * virtual table it is only said that it has changed. The counts of several tables are added up. */
#include "tools/dust/restore/table_history.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/changes/diff/changeset.h"
#include "tools/dust/changes/rows/decoder.h"
#include "tools/dust/changes/rows/memory_parents.h"
#include "tools/dust/changes/rows/schema.h"
#include "tools/dust/cli/archive_library.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/restore/versions.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/similar.h"

/* What is kept about one database. */
struct state {
    struct tracked_db tracked;
    struct buffer parents;
};

/* One table in one transaction. Whose a table is that is only named like a part of the chosen one is known after it. */
struct tally {
    const char *table;
    char other[SQL_SHOWN_MAX];
    struct row_counts own, content;
    bool has_internal_rows;
    unsigned old_parts; /* parts_of the table before the transaction */
};

struct wanted_table {
    const char *name;
    bool is_seen;                /* in any version */
    char similar[SQL_SHOWN_MAX]; /* until then: the name that is most like it, or "" */
    size_t edits;                /* between the two */
    struct tally tally;
};

struct search {
    struct wanted_table tables[SELECTION_MAX];
    unsigned n;
    struct decoder *decoder;
    struct numbers blocks;
};

/* ---- names ---- */

static const struct wanted_table *first_unseen(const struct search *s)
{
    for (unsigned i = 0; i < s->n; i++) {
        if (!s->tables[i].is_seen) {
            return &s->tables[i];
        }
    }
    return NULL;
}

/* Marks the wanted tables that have this name as seen, and keeps it as a suggestion for those that it resembles. */
static void note_name(struct search *s, const char *name)
{
    for (struct wanted_table *t = s->tables; t < s->tables + s->n; t++) {
        size_t edits = similar_edits(t->name, name);

        t->is_seen = t->is_seen || sqlite3_stricmp(t->name, name) == 0;
        if (edits <= 2 + strlen(name) / 4 && (t->similar[0] == '\0' || edits < t->edits)) {
            snprintf(t->similar, sizeof t->similar, "%s", name);
            t->edits = edits;
        }
    }
}

static void note_names(struct search *s, const struct db_schema *schema)
{
    for (size_t i = 0; first_unseen(s) != NULL && i < schema->n; i++) {
        if (strcmp(schema->objects[i].type, "table") == 0) {
            note_name(s, schema->objects[i].name);
        }
    }
}

/* What follows the table's name and an underscore in `name`, or NULL. */
static const char *suffix_of(const char *name, const char *table)
{
    size_t n = strlen(table);

    return sqlite3_strnicmp(name, table, (int)n) == 0 && name[n] == '_' ? name + n + 1 : NULL;
}

enum { OWNS_INDEX = 1, OWNS_CONTENT = 2 };

/* Which kinds of tables the virtual table of this name keeps its data in. */
static unsigned parts_of(const struct db_schema *schema, const char *table)
{
    unsigned parts = 0;

    for (const struct schema_object *o = schema->objects; o < schema->objects + schema->n; o++) {
        if (o->owner != NULL && sqlite3_stricmp(o->owner->name, table) == 0) {
            parts |= o->has_internal_rows ? OWNS_INDEX : OWNS_CONTENT;
        }
    }
    return parts;
}

/* ---- one transaction ---- */

static void tally_schema(struct tally *t, const struct schema_change *change)
{
    bool was_chosen = change->old_name != NULL && sqlite3_stricmp(change->old_name, t->table) == 0;

    if (!was_chosen && sqlite3_stricmp(change->table, t->table) != 0) {
        return;
    }
    if (change->old_name != NULL) {
        snprintf(t->other, sizeof t->other, "rename table %s to %s", change->old_name, change->name);
    } else if (t->other[0] == '\0' || strcmp(change->type, "table") == 0) {
        snprintf(t->other, sizeof t->other, "%s %s %s", schema_change_op(change), change->type, change->name);
    }
}

static void tally_row(struct tally *t, const struct row_change *change)
{
    const char *suffix = suffix_of(change->table, t->table);

    if (sqlite3_stricmp(change->table, t->table) == 0) {
        row_counts_add(&t->own, change);
    } else if (suffix != NULL && sqlite3_stricmp(suffix, "content") == 0) {
        row_counts_add(&t->content, change);
    } else if (suffix != NULL && change->is_internal && strchr(suffix, '_') == NULL) {
        t->has_internal_rows = true;
    }
}

static int on_schema(void *user, const struct schema_change *change, struct err *e)
{
    struct search *s = user;

    (void)e;
    for (unsigned i = 0; i < s->n; i++) {
        tally_schema(&s->tables[i].tally, change);
    }
    return DUST_OK;
}

static int on_row(void *user, const struct row_change *change, struct err *e)
{
    struct search *s = user;

    (void)e;
    for (unsigned i = 0; i < s->n; i++) {
        tally_row(&s->tables[i].tally, change);
    }
    return DUST_OK;
}

/* Adds one table's tally to the transaction's result. `parts` says what a virtual table of that name owns. */
static void sum_up(const struct tally *t, unsigned parts, struct table_change *out)
{
    const struct row_counts none = {0}, *content = (parts & OWNS_CONTENT) != 0 ? &t->content : &none;
    const char *other = t->other;
    size_t n = strlen(out->other);

    out->inserts += t->own.inserts + content->inserts;
    out->updates += t->own.updates + content->updates;
    out->deletes += t->own.deletes + content->deletes;
    if (parts == OWNS_INDEX && t->has_internal_rows && other[0] == '\0') {
        other = "the data of this virtual table has changed";
    }
    if (other[0] != '\0' && strcmp(other, out->other) != 0) {
        sqlite3_snprintf((int)(sizeof out->other - n), out->other + n, "%s%s", n != 0 ? ", " : "", other);
    }
}

/* Lists the decoder's blocks that the transaction's pages cover. */
static int list_blocks(const struct version_pair *pair, struct numbers *blocks, struct err *e)
{
    blocks->n = 0;
    for (size_t i = 0; i < pair->n_pages; i++) {
        uint64_t start = pair->pages[i] * pair->page_size;

        for (uint64_t b = start / VERSION_BLOCK_SIZE; b * VERSION_BLOCK_SIZE < start + pair->page_size; b++) {
            if (!numbers_add(blocks, b)) {
                return out_of_memory(e);
            }
        }
    }
    return DUST_OK;
}

/* Creates the decoder's state for a database, from the first version of it that is seen. */
static int begin_database(struct search *s, const struct db_version *first, void **out, struct err *e)
{
    struct state *state = calloc(1, sizeof *state);
    int rv;

    if (state == NULL) {
        return out_of_memory(e);
    }

    /* From here on the caller frees the state, also after a failure. */
    *out = state;
    state->tracked = (struct tracked_db){
        .parents = memory_parents(&state->parents), .shows_internal = true, .pairs_by_declared_key = true};
    rv = decoder_scan(s->decoder, &state->tracked, first, e);
    if (rv == DUST_OK) {
        note_names(s, state->tracked.schema);
    }
    return rv;
}

static void free_state(void *user)
{
    struct state *state = user;

    tracked_db_release(&state->tracked);
    buffer_free(&state->parents);
    free(state);
}

/* Counts what one transaction has done to the chosen tables, by comparing its two versions. */
static int count(void *user, const struct version_pair *pair, struct table_change *out, struct err *e)
{
    const struct db_version old = {pair->old_size, pair->read_old, pair->user};
    const struct db_version new = {pair->new_size, pair->read_new, pair->user};
    struct search *s = user;
    struct tracked_db *db;
    int rv = list_blocks(pair, &s->blocks, e);

    if (rv == DUST_OK && *pair->state == NULL) {
        rv = begin_database(s, &old, pair->state, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    db = &((struct state *)*pair->state)->tracked;
    for (struct wanted_table *t = s->tables; t < s->tables + s->n; t++) {
        t->tally = (struct tally){.table = t->name, .old_parts = parts_of(db->schema, t->name)};
    }
    rv = decoder_compare(s->decoder, db, &old, &new, &(struct written_blocks){s->blocks.at, s->blocks.n},
        &(struct change_sink){on_schema, on_row, s}, e);
    if (rv != DUST_OK) {
        return rv;
    }
    note_names(s, db->schema);

    /* The transaction may have created or dropped a virtual table, so its parts before and after both count. */
    for (const struct wanted_table *t = s->tables; t < s->tables + s->n; t++) {
        sum_up(&t->tally, t->tally.old_parts | parts_of(db->schema, t->name), out);
    }
    return DUST_OK;
}

/* ---- a table that was not seen ---- */

static int note_names_in(struct search *s, const char *path, struct err *e)
{
    struct db_objects all = {.at = NULL};
    int rv = objects_read(path, &all, e);

    for (size_t i = 0; rv == DUST_OK && i < all.n; i++) {
        if (strcmp(all.at[i].type, "table") == 0) {
            note_name(s, all.at[i].name);
        }
    }
    objects_free(&all);
    return rv;
}

static bool is_no_pack(void *unused, uint64_t id, const char *name, bool is_dropped)
{
    (void)unused;
    (void)id;
    (void)is_dropped;
    return !is_file_pack(name);
}

/* Restores the end of the archive, and notes the names of its tables. A table may be in a database that nobody has
 * written to meanwhile. */
static int look_at_end(struct search *s, const struct versions *v, struct err *e)
{
    char single[RESTORED_PATH_SIZE], work[PATH_MAX + 16];
    struct restore_request request = v->request;
    struct restored restored;
    int rv;

    snprintf(single, sizeof single, "%s/end", v->dir);
    snprintf(work, sizeof work, "%s/ends", v->dir);
    request.path = single;
    request.work = work;
    request.accepts = is_no_pack;
    rv = v->module->restore(&request, &restored, e);
    archive_clear_progress();

    /* Without a list of files, the archive has one database, which is at `single`. */
    if (rv != DUST_OK || restored.n == 0) {
        return rv == DUST_OK ? note_names_in(s, single, e) : rv;
    }
    for (size_t i = 0; rv == DUST_OK && first_unseen(s) != NULL && i < restored.n; i++) {
        snprintf(single, sizeof single, "%s/%" PRIu64, work, restored.files[i].id);
        rv = note_names_in(s, single, e);
    }
    free(restored.files);
    return rv;
}

/* Fails if a chosen table was in no version, and suggests a similar name. Returns an exit code. */
static int check_name(struct search *s, const struct versions *v)
{
    const struct wanted_table *t = first_unseen(s);
    struct err e;

    fflush(stdout);
    if (t != NULL && look_at_end(s, v, &e) != DUST_OK) {
        return complain(
            EXIT_FAILED, "no table %s was found, and the end of the archive cannot be restored: %s", t->name, e.text);
    }
    t = first_unseen(s);
    if (t == NULL) {
        return EXIT_OK;
    }
    if (t->similar[0] != '\0') {
        return complain(EXIT_FAILED, "there is no table %s in that time. Did you mean %s?", t->name, t->similar);
    }
    return complain(EXIT_FAILED,
        "there is no table %s in that time. Check the name, and if it was dropped earlier, choose an earlier --since",
        t->name);
}

/* Prints the history with the counts for the chosen tables, and then checks their names. Returns an exit code. */
static int list(struct versions *v, const struct history_request *plain)
{
    struct search s = {.n = v->settings->tables.n, .decoder = decoder_new(v->dir)};
    const struct table_counter counter = {count, free_state, &s, v->dir, NULL};
    struct history_request request = *plain;
    struct err e;
    int rv;

    if (s.decoder == NULL) {
        return complain(EXIT_FAILED, "out of memory");
    }
    for (unsigned i = 0; i < s.n; i++) {
        s.tables[i].name = v->settings->tables.items[i];
    }
    request.table = &counter;
    rv = v->module->history(&request, &e);
    if (rv == DUST_FULL) {
        err_add(&e, ". Set TMPDIR to a directory with room for two copies of the databases");
    }
    decoder_free(s.decoder);
    numbers_free(&s.blocks);
    if (rv != DUST_OK) {
        return archive_complain(request.end.from.url, &e);
    }
    return ferror(stdout) ? EXIT_FAILED : check_name(&s, v); /* main() reports the first */
}

int table_history_run(const struct request *r, const struct history_request *plain)
{
    struct versions v = {.module = NULL};
    int rv = versions_begin(r, plain->end.from.url, &v);

    if (rv == EXIT_OK) {
        rv = versions_make_directory(&v);
    }
    if (rv == EXIT_OK) {
        rv = list(&v, plain);
    }
    versions_end();
    return rv;
}
