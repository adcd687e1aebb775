#include "tools/changes/undo/undo.h"

#include <string.h>

#include "tools/changes/diff/script.h"
#include "tools/changes/diff/virtual.h"
#include "tools/changes/undo/undo_rows.h"
#include "tools/changes/undo/violations.h"

#define VIEW_DEPTH_MAX 4
#define BY_HAND "`dust restore` with the index before it gives the old data to copy from"

/* ---- the plan ---- */

static int check_reversible(const struct changeset *c, struct err *e)
{
    for (size_t i = 0; i < c->to.n; i++) {
        const struct db_object *o = &c->to.at[i];
        bool is_table =
            o == c->renamed || ((o->kind == KIND_TABLE || object_is_virtual(o)) && table_is_chosen(c->only_table, o));
        const struct db_object *later = objects_namesake(&c->from, o);

        if (is_table && (o == c->renamed || (later != NULL && strcmp(later->sql, o->sql) != 0))) {
            return err_set(e, DUST_REFUSED,
                "the transaction has %s the table %s, which cannot be undone. Change it back with ALTER "
                "TABLE. " BY_HAND,
                later == NULL ? "renamed" : "altered", o->name);
        }
        if (o->kind == KIND_VIRTUAL && later != NULL && changeset_changes_index(c, o)) {
            return err_set(e, DUST_REFUSED,
                "the transaction has changed the virtual table %s, whose rows cannot be told from its index. " BY_HAND,
                o->name);
        }
    }
    return DUST_OK;
}

/* An undo of one table leaves the pragmas alone, and the sequences of the other tables. */
static void keep_to_table(struct changeset *c)
{
    if (c->only_table == NULL) {
        return;
    }
    memcpy(c->to.pragmas, c->from.pragmas, sizeof c->to.pragmas);
    for (size_t i = 0; i < c->to.n; i++) {
        c->to.at[i].has_sequence = c->to.at[i].has_sequence && table_is_chosen(c->only_table, &c->to.at[i]);
    }
}

int undo_plan(struct undo *u, struct err *e)
{
    int rv;

    u->set.is_undo = true;
    rv = changeset_load(&u->set, e);
    keep_to_table(&u->set);
    rv = rv == DUST_OK ? check_reversible(&u->set, e) : rv;
    rv = rv == DUST_OK ? violations_open(&u->violations, e) : rv;
    return rv == DUST_OK ? violations_collect(u->violations, IN_OLD_VERSION, u->set.to_db, &u->set, e) : rv;
}

void undo_free(struct undo *u)
{
    sqlite3_close(u->violations);
    changeset_free(&u->set);
}

bool undo_has_work(const struct undo *u)
{
    const struct changeset *c = &u->set;
    bool has_work = c->n_tables != 0 || memcmp(c->from.pragmas, c->to.pragmas, sizeof c->to.pragmas) != 0;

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

static void check_drop(struct attempt *a, const struct db_object *o)
{
    if (objects_twin(&a->live, o) == NULL) {
        conflict(a, "%s: the %s has been changed or dropped since", o->name, o->type);
        return;
    }
    for (size_t i = 0; o->kind != KIND_TRIGGER && i < a->live.n; i++) {
        const struct db_object *part = &a->live.at[i];

        if ((part->kind == KIND_INDEX || part->kind == KIND_TRIGGER) && sqlite3_stricmp(part->table, o->name) == 0 &&
            objects_namesake(&a->set->from, part) == NULL) {
            conflict(a, "%s: the %s %s has been created on it since", o->name, part->type, part->name);
        }
    }
}

/* An application that finds a table missing may have created it again. That one gets the rows. */
static bool is_back(const struct attempt *a, const struct db_object *o)
{
    return objects_namesake(&a->set->from, o) == NULL && objects_twin(&a->live, o) != NULL && o->kind != KIND_VIRTUAL;
}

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

/* A newer virtual table that triggers keep up to date would not learn of the undo. */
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
    for (size_t i = 0; i < N_PRAGMAS; i++) {
        if (c->from.pragmas[i] != c->to.pragmas[i] && a->live.pragmas[i] != c->from.pragmas[i]) {
            conflict(a, "%s has been changed since", pragma_names[i]);
        }
    }
}

/* A table that is to be dropped must have exactly the rows that the transaction gave it. */
static int check_unwritten(struct attempt *a, const struct db_object *o, struct err *e)
{
    const struct changed_table *t = changeset_table(a->set, object_is_fts_content(o) ? o->owner->name : o->name);
    uint64_t before = a->outcome->n_conflicts;
    sqlite3_stmt *count = NULL;
    int rv = t != NULL ? undo_rows(a, t, e) : DUST_OK;

    rv = rv == DUST_OK ? attempt_prepare(a, &count, e, "SELECT count(*) FROM main.\"%w\"", o->name) : rv;
    rv = rv == DUST_OK && sqlite3_step(count) != SQLITE_ROW ? attempt_failure(a, e) : rv;
    if (rv == DUST_OK && a->outcome->n_conflicts == before &&
        (uint64_t)sqlite3_column_int64(count, 0) != (t != NULL ? t->rows.deletes : 0)) {
        conflict(a, "%s: rows have been inserted since, which dropping the table would lose",
            o->owner != NULL ? o->owner->name : o->name);
    }
    sqlite3_finalize(count);
    return rv;
}

/* ---- writing ---- */

static int drop_objects(struct attempt *a, struct err *e)
{
    const struct changeset *c = a->set;
    int rv = DUST_OK;

    for (size_t i = 0; rv == DUST_OK && i < c->from.n; i++) {
        const struct db_object *o = &c->from.at[i];

        rv = changeset_writes(c, o) && !object_stays(&c->from, &c->to, o) ? check_unwritten(a, o, e) : DUST_OK;
    }
    for (int kind = KIND_TRIGGER; kind >= KIND_TABLE; kind--) {
        for (size_t i = 0; rv == DUST_OK && i < c->from.n; i++) {
            const struct db_object *o = &c->from.at[i];

            if ((int)o->kind == kind && changeset_drops(c, o)) {
                rv = attempt_run(a, e, "DROP %s main.\"%w\"", object_keyword(o), o->name);
            }
        }
    }
    return rv;
}

static int create_objects(struct attempt *a, enum object_kind first, enum object_kind last, struct err *e)
{
    const struct changeset *c = a->set;
    int rv = DUST_OK;

    for (enum object_kind kind = first; kind <= last; kind++) {
        for (size_t i = 0; rv == DUST_OK && i < c->to.n; i++) {
            const struct db_object *o = &c->to.at[i];

            rv = o->kind == kind && changeset_creates(c, o) && !is_back(a, o) ? attempt_run(a, e, "%s", o->sql)
                                                                              : DUST_OK;
        }
    }
    return rv;
}

/* Does the undo change what this table or view holds? Views count as deep as `depth`. */
static bool is_changed(const struct attempt *a, const struct db_objects *now, const char *name, unsigned depth)
{
    const struct db_object *o = objects_find(now, name), *old = objects_find(&a->set->to, name);

    if (o == NULL || changeset_table(a->set, name) != NULL || (old != NULL && changeset_creates(a->set, old))) {
        return o != NULL;
    }
    for (size_t i = 0; o->kind == KIND_VIEW && depth != 0 && i < now->n; i++) {
        if (&now->at[i] != o && sql_mentions(o->sql, now->at[i].name) &&
            is_changed(a, now, now->at[i].name, depth - 1)) {
            return true;
        }
    }
    return false;
}

static int rebuild_indexes(struct attempt *a, const struct db_objects *now, struct err *e)
{
    int rv = DUST_OK;

    for (size_t i = 0; rv == DUST_OK && i < now->n; i++) {
        const struct db_object *o = &now->at[i], *old = objects_twin(&a->set->to, o);

        if (o->kind == KIND_EXTERNAL_FTS && objects_find(now, o->content) != NULL &&
            (is_changed(a, now, o->content, VIEW_DEPTH_MAX) ||
                (old != NULL && (changeset_changes_index(a->set, old) || changeset_creates(a->set, old))))) {
            a->outcome->rebuilt++;
            rv = attempt_run(a, e, REBUILD_SQL, o->name, o->name);
        }
    }
    return rv;
}

static int raise_sequences(struct attempt *a, const struct db_objects *now, struct err *e)
{
    const struct changeset *c = a->set;
    int rv = DUST_OK;

    for (size_t i = 0; rv == DUST_OK && i < c->to.n; i++) {
        const struct db_object *o = &c->to.at[i];

        if (sequence_is_raised(c, o) && objects_find(now, o->name) != NULL) {
            rv = attempt_run(a, e, ADD_SEQUENCE_SQL, o->name, (long long)o->sequence, o->name);
            rv = rv == DUST_OK ? attempt_run(a, e, RAISE_SEQUENCE_SQL, (long long)o->sequence, o->name) : rv;
        }
    }
    return rv;
}

static int finish(struct attempt *a, struct err *e)
{
    const struct changeset *c = a->set;
    struct db_objects now = {.at = NULL};
    int rv = objects_load(a->db, &now, e);

    rv = rv == DUST_OK ? rebuild_indexes(a, &now, e) : rv;
    rv = rv == DUST_OK ? raise_sequences(a, &now, e) : rv;
    for (size_t i = 0; rv == DUST_OK && i < N_PRAGMAS; i++) {
        if (c->from.pragmas[i] != c->to.pragmas[i]) {
            rv = attempt_run(a, e, "PRAGMA main.%s = %d", pragma_names[i], c->to.pragmas[i]);
        }
    }
    objects_free(&now);
    return rv;
}

static int write_all(struct attempt *a, struct err *e)
{
    const struct changeset *c = a->set;
    int rv;

    *a->outcome = (struct undo_outcome){.n_conflicts = 0};
    check_schema(a);
    if (a->outcome->n_conflicts != 0) {
        return DUST_OK;
    }
    rv = drop_objects(a, e);
    rv = rv == DUST_OK ? create_objects(a, KIND_TABLE, KIND_VIRTUAL, e) : rv;
    for (size_t i = 0; rv == DUST_OK && i < c->n_tables; i++) {
        rv = !c->tables[i].is_dropped ? undo_rows(a, &c->tables[i], e) : DUST_OK;
    }
    rv = rv == DUST_OK ? create_objects(a, KIND_INDEX, KIND_TRIGGER, e) : rv;
    return rv == DUST_OK && a->outcome->n_conflicts == 0 ? finish(a, e) : rv;
}

/* The live database's own violations are looked for only if there is one to explain. That takes the writes back, so they
 * are made again if it explains all. */
static int check_foreign_keys(struct undo *u, struct attempt *a, struct err *e)
{
    int rv = violations_collect(u->violations, WITH_UNDO, a->db, a->set, e);

    rv = rv == DUST_OK ? violations_blame(u->violations, a, e) : rv;
    if (rv != DUST_OK || a->outcome->n_conflicts == 0) {
        return rv;
    }
    a->outcome->n_conflicts = 0;
    rv = attempt_run(a, e, "ROLLBACK TO undo");
    rv = rv == DUST_OK ? violations_collect(u->violations, WITHOUT_UNDO, a->db, a->set, e) : rv;
    rv = rv == DUST_OK ? violations_blame(u->violations, a, e) : rv;
    return rv == DUST_OK && a->outcome->n_conflicts == 0 ? write_all(a, e) : rv;
}

int undo_set_up(sqlite3 *db, struct err *e)
{
    int rc = sqlite3_db_config(db, SQLITE_DBCONFIG_ENABLE_TRIGGER, 0, NULL);

    rc = rc == SQLITE_OK ? sqlite3_db_config(db, SQLITE_DBCONFIG_ENABLE_FKEY, 0, NULL) : rc;
    return rc == SQLITE_OK ? DUST_OK : err_set(e, DUST_VERSION, "this SQLite cannot turn triggers off");
}

int undo_write(struct undo *u, sqlite3 *db, const char *mark, struct undo_outcome *out, struct err *e)
{
    struct attempt a = {.db = db, .set = &u->set, .mark = mark, .outcome = out};
    int rv = objects_load(db, &a.live, e);

    rv = rv == DUST_OK ? attempt_run(&a, e, "SAVEPOINT undo") : rv;
    rv = rv == DUST_OK ? write_all(&a, e) : rv;
    rv = rv == DUST_OK && out->n_conflicts == 0 ? check_foreign_keys(u, &a, e) : rv;
    objects_free(&a.live);
    return rv;
}
