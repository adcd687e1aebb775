#include "tools/dust/changes/undo/undo.h"

#include <string.h>

#include "tools/dust/changes/diff/full_text.h"
#include "tools/dust/changes/diff/script_text.h"
#include "tools/dust/changes/diff/virtual.h"
#include "tools/dust/changes/undo/undo_rows.h"
#include "tools/dust/changes/undo/undo_script.h"
#include "tools/dust/changes/undo/violations.h"

#define BY_HAND "`dust restore` with the index before it gives the old data to copy from"
#define INDEX_HAS_CHANGED                                                                                              \
    "%s: the full-text index leaves out rows or text written since, which a rebuild would add. If it should have "     \
    "them, rebuild it first. Otherwise, " BY_HAND

/* ---- the plan ---- */

/* For a table of `to`: does its row in sqlite_sequence have to come back? An undo never lowers one. */
static bool sequence_is_raised(const struct changeset *c, const struct db_object *o)
{
    const struct db_object *old = objects_twin(&c->from, o);

    return o->has_sequence && (old == NULL || !old->has_sequence || old->sequence < o->sequence);
}

/* Decides whether the transaction has altered a table irreversibly. A table can get its definition back if it still has
 * all of its columns. */
static bool is_altered_irreversibly(const struct changeset *c, const struct db_object *o, const struct db_object *later)
{
    const struct changed_table *t = changeset_table(c, o->name);

    if (later == NULL || strcmp(later->sql, o->sql) == 0) {
        return false;
    }
    return t == NULL || t->altered == NULL || !columns_are_kept(t->definition, o->sql, t->altered, later->sql);
}

/* Refuses a transaction that has renamed a table, has altered one irreversibly, or has changed a virtual table whose
 * rows cannot be told from its index. */
static int check_reversible(const struct changeset *c, struct err *e)
{
    for (size_t i = 0; i < c->to.n; i++) {
        const struct db_object *o = &c->to.at[i];
        bool is_table =
            o == c->renamed || ((o->kind == KIND_TABLE || object_is_virtual(o)) && table_is_chosen(c->only_tables, o));
        const struct db_object *later = objects_namesake(&c->from, o);

        if (is_table && (o == c->renamed || is_altered_irreversibly(c, o, later))) {
            return err_set(e, DUST_REFUSED,
                "the transaction has %s the table %s, which cannot be undone. Change it back with ALTER "
                "TABLE. " BY_HAND,
                later == NULL ? "renamed" : "altered", o->name);
        }
        if (o->kind == KIND_VIRTUAL && later != NULL && changeset_changes_index(c, o)) {
            return err_set(e, DUST_REFUSED, "the transaction has changed the virtual table %s, %s. " BY_HAND, o->name,
                o->content != NULL ? "whose index differed from its content, so a rebuild would be wrong"
                                   : "whose rows cannot be told from its index");
        }
    }
    return DUST_OK;
}

/* Limits an undo of some tables: it leaves the pragmas alone, and the sequences of the other tables. */
static void limit_to_chosen_tables(struct changeset *c)
{
    if (c->only_tables == NULL) {
        return;
    }
    memcpy(c->to.pragmas, c->from.pragmas, sizeof c->to.pragmas);
    for (size_t i = 0; i < c->to.n; i++) {
        c->to.at[i].has_sequence = c->to.at[i].has_sequence && table_is_chosen(c->only_tables, &c->to.at[i]);
    }
}

int undo_plan(struct undo *u, struct err *e)
{
    int rv;

    u->set.is_undo = true;
    rv = changeset_load(&u->set, e);
    limit_to_chosen_tables(&u->set);
    if (rv == DUST_OK) {
        rv = check_reversible(&u->set, e);
    }
    return rv == DUST_OK ? violations_of_old_version(&u->set, &u->old_violations, e) : rv;
}

void undo_free(struct undo *u)
{
    sqlite3_finalize(u->old_violations);
    changeset_free(&u->set);
}

/* Decides whether the transaction has changed anything that an undo would reverse. */
bool undo_has_work(const struct undo *u)
{
    const struct changeset *c = &u->set;
    bool has_work = c->n_tables != 0 || memcmp(c->from.pragmas, c->to.pragmas, sizeof c->to.pragmas) != 0;

    /* A transaction without changed rows may still have changed the schema, a sequence or a full-text index. */
    for (size_t i = 0; !has_work && i < c->from.n; i++) {
        has_work = changeset_drops(c, &c->from.at[i]);
    }
    for (size_t i = 0; !has_work && i < c->to.n; i++) {
        const struct db_object *o = &c->to.at[i];

        has_work = changeset_creates(c, o) || sequence_is_raised(c, o) ||
                   (o->kind == KIND_EXTERNAL_FTS && changeset_changes_index(c, o));
    }
    return has_work;
}

/* ---- what has become of the schema ---- */

/* Records a conflict if an object that the undo drops has changed since the transaction. */
static void check_drop(struct attempt *a, const struct db_object *o)
{
    if (objects_twin(&a->live, o) == NULL) {
        conflict(a, "%s: the %s has been changed or dropped since", o->name, o->type);
        return;
    }

    /* Dropping a table would also drop the indexes and triggers that it has got since. */
    for (size_t i = 0; o->kind != KIND_TRIGGER && i < a->live.n; i++) {
        const struct db_object *part = &a->live.at[i];

        if ((part->kind == KIND_INDEX || part->kind == KIND_TRIGGER) && sqlite3_stricmp(part->table, o->name) == 0 &&
            objects_namesake(&a->set->from, part) == NULL) {
            conflict(a, "%s: the %s %s has been created on it since", o->name, part->type, part->name);
        }
    }
}

/* Decides whether an object that the transaction dropped exists again with its old definition. An application that
 * finds a table missing may have created it again. That one gets the rows. */
static bool is_back(const struct attempt *a, const struct db_object *o)
{
    return objects_namesake(&a->set->from, o) == NULL && objects_twin(&a->live, o) != NULL && o->kind != KIND_VIRTUAL;
}

/* Records a conflict if an object that the undo creates has lost its name or its table since. */
static void check_create(struct attempt *a, const struct db_object *o)
{
    const struct changeset *c = a->set;
    const struct db_object *parent = objects_find(&c->to, o->table);

    if (objects_namesake(&a->live, o) != NULL && objects_namesake(&c->from, o) == NULL && !is_back(a, o)) {
        conflict(a, "%s: the name has been taken since, so the %s cannot come back", o->name, o->type);
    } else if (parent != NULL && !changeset_creates(c, parent) && objects_find(&a->live, o->table) == NULL) {
        conflict(a, "%s: its table %s has been dropped or renamed since", o->name, o->table);
    }
}

/* Records a conflict if a newer trigger on a changed table fills a newer virtual table. Triggers do not run during the
 * undo, so that table would not learn of it. */
static void check_trigger(struct attempt *a, const struct db_object *trigger)
{
    for (size_t i = 0; changeset_table(a->set, trigger->table) != NULL && i < a->live.n; i++) {
        const struct db_object *o = &a->live.at[i];

        if ((o->kind == KIND_FTS || o->kind == KIND_VIRTUAL) && objects_twin(&a->set->from, o) == NULL &&
            changeset_table(a->set, o->name) == NULL && sql_mentions(trigger->sql, o->name)) {
            conflict(a,
                "%s: the trigger %s fills this virtual table, which has been created since. Drop both, and "
                "create them again after the undo",
                o->name, trigger->name);
        }
    }
}

/* Records the conflicts between the undo and what has become of the schema since the transaction. */
static void check_schema(struct attempt *a)
{
    const struct changeset *c = a->set;

    for (size_t i = 0; i < c->from.n; i++) {
        if (changeset_drops(c, &c->from.at[i])) {
            check_drop(a, &c->from.at[i]);
        }
    }
    for (size_t i = 0; i < c->to.n; i++) {
        if (changeset_creates(c, &c->to.at[i])) {
            check_create(a, &c->to.at[i]);
        }
    }
    for (size_t i = 0; i < a->live.n; i++) {
        if (a->live.at[i].kind == KIND_TRIGGER && objects_twin(&c->from, &a->live.at[i]) == NULL) {
            check_trigger(a, &a->live.at[i]);
        }
    }
}

/* Checks that each table that is to be dropped, and got no rows from the transaction, still has none. */
static void check_unwritten(struct attempt *a)
{
    const struct changeset *c = a->set;

    for (size_t i = 0; i < c->from.n; i++) {
        const struct db_object *o = &c->from.at[i];

        if (changeset_writes(c, o) && !object_stays(&c->from, &c->to, o) &&
            changeset_table(c, object_is_fts_content(o) ? o->owner->name : o->name) == NULL) {
            attempt_expect(a, attempt_text(a, ROWS_WOULD_BE_LOST, o->owner != NULL ? o->owner->name : o->name),
                "NOT EXISTS (SELECT 1 FROM main.\"%w\")", o->name);
        }
    }
}

/* ---- writing ---- */

/* Decides whether the undo drops this object of the live database. */
static bool is_dropped(const struct attempt *a, const struct db_object *o)
{
    const struct db_object *twin = objects_twin(&a->set->from, o);

    return twin != NULL && changeset_drops(a->set, twin);
}

/* Decides whether the object is a trigger that is dropped only for the time of the undo. A script cannot turn triggers
 * off, so those of a changed table are dropped, and created again in their order. */
static bool is_suspended(const struct attempt *a, const struct db_object *o)
{
    return o->kind == KIND_TRIGGER && changeset_table(a->set, o->table) != NULL && !is_dropped(a, o);
}

/* Decides whether the undo creates this object of the version that it goes back to. */
static bool is_created(const struct attempt *a, const struct db_object *o)
{
    return changeset_creates(a->set, o) && !is_back(a, o);
}

static void drop_objects(struct attempt *a, enum object_kind first, enum object_kind last)
{
    for (int kind = (int)last; kind >= (int)first; kind--) {
        for (size_t i = 0; i < a->live.n; i++) {
            const struct db_object *o = &a->live.at[i];

            if ((int)o->kind == kind && (is_dropped(a, o) || is_suspended(a, o))) {
                attempt_drop(a, o);
            }
        }
    }
}

/* Creates the objects of the kinds from `first` to `last`: the suspended triggers, and what the transaction dropped. */
static void create_objects(struct attempt *a, enum object_kind first, enum object_kind last)
{
    const struct changeset *c = a->set;

    for (enum object_kind kind = first; kind <= last; kind++) {
        for (size_t i = 0; i < a->live.n; i++) {
            if (a->live.at[i].kind == kind && is_suspended(a, &a->live.at[i])) {
                attempt_create(a, &a->live.at[i]);
            }
        }
        for (size_t i = 0; i < c->to.n; i++) {
            if (c->to.at[i].kind == kind && is_created(a, &c->to.at[i])) {
                attempt_create(a, &c->to.at[i]);
            }
        }
    }
}

/* Decides whether the undo affects an index of external content, or that content. */
static bool is_affected(const struct attempt *a, const struct db_objects *now, const struct db_object *index)
{
    const struct db_object *old = objects_twin(&a->set->to, index);

    return index->kind == KIND_EXTERNAL_FTS && objects_find(now, index->content) != NULL &&
           (changeset_changes_content(a->set, now, index) ||
               (old != NULL && (changeset_changes_index(a->set, old) || changeset_creates(a->set, old))));
}

/* Decides whether an affected index is rebuilt, and records a conflict if later writes leave no right choice. */
static bool plan_rebuild(struct attempt *a, const struct db_object *index)
{
    const struct changeset *c = a->set;
    const struct db_object *old = objects_twin(&c->to, index);
    const char *cause = attempt_text(a, INDEX_HAS_CHANGED, index->name);
    bool has_triggers = triggers_mention(&a->live, index->name, NULL);
    bool is_new = objects_twin(&c->from, index) == NULL;
    int64_t unindexed = is_new ? 0 : index_count_unindexed(c->from_db, index);

    /* The index was not whole, and the transaction has left it alone. So does the undo, unless it may have been rebuilt
     * from the wrong rows since. */
    if (old != NULL && old->kind == KIND_VIRTUAL) {
        bool has_become_whole =
            !index_is_whole(c->from_db, &c->from, index, "") && index_is_whole(a->db, &a->live, index, a->mark);

        if (has_become_whole && has_triggers) {
            conflict(
                a, "%s: the full-text index left rows out, and may have been rebuilt since. " BY_HAND, index->name);
        }
        return has_become_whole;
    }

    /* An index that nothing keeps in step is only ever rebuilt. Any other may leave later rows out on purpose. */
    if (objects_twin(&a->live, index) == NULL || !(has_triggers || (old != NULL && old->has_changed))) {
        return true;
    }
    if ((is_new || index_is_whole(c->from_db, &c->from, index, "")) &&
        !index_is_whole(a->db, &a->live, index, a->mark)) {
        conflict(a, "%s", cause);
    } else if (unindexed >= 0 && index_count_unindexed(a->db, index) >= 0) {
        attempt_expect(a, cause, UNINDEXED_SQL " <= %lld", index->content, index->name, (long long)unindexed);
    }
    return true;
}

/* Notes in temp.dust_sequences the least value that each sequence must have after the undo. */
static void note_sequences(struct attempt *a, const struct db_objects *now)
{
    const struct changeset *c = a->set;

    attempt_temp_table(a, "dust_sequences", "name, seq");
    for (size_t i = 0; i < c->to.n; i++) {
        const struct db_object *o = &c->to.at[i];
        const struct changed_table *t = changeset_table(c, o->name);

        if (sequence_is_raised(c, o) && objects_find(now, o->name) != NULL) {
            attempt_insert(
                a, o->name, "INSERT INTO temp.dust_sequences VALUES(%Q, %lld)", o->name, (long long)o->sequence);
            a->has_sequences = true;
        }

        /* An altered table is dropped and created again, which would lose its present sequence. */
        if (t != NULL && t->altered != NULL && o->kind == KIND_TABLE && strcasestr(o->sql, "autoincrement") != NULL &&
            objects_find(&a->live, "sqlite_sequence") != NULL) {
            attempt_run(a, "INSERT INTO temp.dust_sequences SELECT name, seq FROM main.sqlite_sequence WHERE name = %Q",
                o->name);
            a->has_sequences = true;
        }
    }
}

/* Raises the rows of sqlite_sequence to the noted values, and adds those that are missing. It lowers none. */
static void raise_sequences(struct attempt *a)
{
    static const char is_higher[] = "FROM temp.dust_sequences w WHERE w.name = s.name AND w.seq > s.seq";

    if (!a->has_sequences) {
        return;
    }
    attempt_run(a, "INSERT INTO main.sqlite_sequence SELECT name, max(seq) FROM temp.dust_sequences w WHERE NOT EXISTS "
                   "(SELECT 1 FROM main.sqlite_sequence s WHERE s.name = w.name) GROUP BY name");
    attempt_run(a, "UPDATE main.sqlite_sequence AS s SET seq = (SELECT max(w.seq) %s) WHERE EXISTS (SELECT 1 %s)",
        is_higher, is_higher);
    attempt_expect(a, "sqlite_sequence could not be written",
        "NOT EXISTS (SELECT 1 FROM temp.dust_sequences w WHERE NOT EXISTS "
        "(SELECT 1 FROM main.sqlite_sequence s WHERE s.name = w.name AND s.seq >= w.seq))");
}

/* Gives user_version and application_id their old values. It is a conflict if one has been changed again since. */
static void set_pragmas(struct attempt *a)
{
    const struct changeset *c = a->set;

    for (size_t i = 0; i < N_PRAGMAS; i++) {
        const char *name = pragma_names[i];

        if (c->from.pragmas[i] == c->to.pragmas[i]) {
            continue;
        }
        attempt_expect(a, attempt_text(a, "%s has been changed since", name), "(SELECT * FROM pragma_%s) = %d", name,
            c->from.pragmas[i]);
        attempt_change(a, "PRAGMA main.%s = %d", name, c->to.pragmas[i]);
        attempt_expect(
            a, attempt_text(a, "%s could not be set", name), "(SELECT * FROM pragma_%s) = %d", name, c->to.pragmas[i]);
    }
}

/* Lists the objects as they will be after the undo. They share their strings with those of the versions. */
static struct db_objects foresee_objects(struct attempt *a)
{
    const struct db_objects *old = &a->set->to;
    struct db_objects now = {.at = attempt_alloc(a, (a->live.n + old->n) * sizeof *now.at)};
    struct db_object **by_name =
        (struct db_object **)attempt_alloc(a, (a->live.n + old->n) * sizeof(struct db_object *));

    for (size_t i = 0; now.at != NULL && i < a->live.n; i++) {
        if (!is_dropped(a, &a->live.at[i])) {
            now.at[now.n++] = a->live.at[i];
        }
    }
    for (size_t i = 0; now.at != NULL && i < old->n; i++) {
        if (is_created(a, &old->at[i])) {
            now.at[now.n++] = old->at[i];
        }
    }
    if (by_name != NULL) {
        objects_index(&now, by_name);
    }
    return now;
}

/* Runs or prints all the writes of the undo. */
static void write_all(struct attempt *a)
{
    const struct changeset *c = a->set;
    struct db_objects now = foresee_objects(a);
    struct table_undo *tables = attempt_alloc(a, c->n_tables * sizeof *tables);
    bool *is_rebuilt = attempt_alloc(a, now.n * sizeof(bool));
    struct violations violations;

    if (a->rv != DUST_OK) {
        return;
    }

    /* These look at the database before anything has changed. */
    violations_before(&violations, a, &now);
    note_sequences(a, &now);
    check_unwritten(a);
    for (size_t i = 0; i < now.n; i++) {
        is_rebuilt[i] = is_affected(a, &now, &now.at[i]) && plan_rebuild(a, &now.at[i]);
    }

    /* The triggers go first, so that none fires. Rows are checked and taken out while their tables still exist. */
    drop_objects(a, KIND_INDEX, KIND_TRIGGER);
    for (size_t i = 0; i < c->n_tables; i++) {
        undo_rows_take_out(&tables[i], a, &c->tables[i]);
    }
    drop_objects(a, KIND_TABLE, KIND_VIRTUAL);
    create_objects(a, KIND_TABLE, KIND_VIRTUAL);
    for (size_t i = 0; i < c->n_tables; i++) {
        undo_rows_put_back(&tables[i]);
    }

    /* The triggers come back only when all rows are in place. */
    create_objects(a, KIND_INDEX, KIND_TRIGGER);
    for (size_t i = 0; i < now.n; i++) {
        if (is_rebuilt[i]) {
            a->outcome->rebuilt++;
            attempt_insert(a, now.at[i].name, REBUILD_SQL, now.at[i].name, now.at[i].name);
        }
    }
    raise_sequences(a);
    set_pragmas(a);
    violations_after(&violations);
}

int undo_set_up(sqlite3 *db, struct err *e)
{
    if (sqlite3_db_config(db, SQLITE_DBCONFIG_ENABLE_FKEY, 0, NULL) != SQLITE_OK) {
        return err_set(e, DUST_VERSION, "this SQLite cannot turn foreign keys off");
    }
    return DUST_OK;
}

/* Runs the undo's statements in the caller's transaction, and collects the conflicts. */
int undo_write(struct undo *u, sqlite3 *db, const char *mark, struct undo_outcome *out, struct err *e)
{
    struct attempt a = {
        .db = db, .set = &u->set, .old_violations = u->old_violations, .mark = mark, .outcome = out, .e = e};

    attempt_begin(&a);
    attempt_temp_table(&a, "dust_checks", "conflict");
    if (a.rv == DUST_OK) {
        check_schema(&a);
    }

    /* The writes rely on the schema, so they are not tried after a conflict in it. */
    if (out->n_conflicts == 0) {
        write_all(&a);
    }
    attempt_read_conflicts(&a);
    attempt_drop_temp_tables(&a);
    return attempt_end(&a);
}

/* Finds the present conflicts by running the undo and rolling it back. A failure, such as a collation that only the
 * application has, leaves the question to the script. */
static void try_out(struct undo *u, sqlite3 *db, struct undo_outcome *out)
{
    struct err e;

    if (undo_set_up(db, &e) != DUST_OK || sqlite3_exec(db, "BEGIN IMMEDIATE", NULL, NULL, NULL) != SQLITE_OK ||
        undo_write(u, db, "", out, &e) != DUST_OK) {
        out->n_conflicts = 0;
    }
    sqlite3_exec(db, "ROLLBACK", NULL, NULL, NULL);
}

/* Prints the undo as a SQL script, after trying it out to find the conflicts that there are already. */
int undo_print(struct undo *u, sqlite3 *db, const char *mark, struct undo_outcome *out, struct err *e)
{
    struct undo_outcome unused;
    struct attempt a = {
        .db = db, .set = &u->set, .old_violations = u->old_violations, .mark = mark, .outcome = &unused, .e = e};

    try_out(u, db, out);
    a.script = sqlite3_str_new(NULL);
    attempt_begin(&a);
    if (a.rv == DUST_OK) {
        undo_script_begin(&a, out);
        check_schema(&a);
        write_all(&a);
        undo_script_end(&a, out);
    }
    return attempt_end(&a);
}
