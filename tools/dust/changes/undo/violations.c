/* A row is named by its declared key, because its rowid may change. foreign_key_check does not name the rows of a table
 * WITHOUT ROWID, so of those only the numbers are compared. */
#include "tools/dust/changes/undo/violations.h"

#include <string.h>

#include "tools/dust/changes/diff/script_text.h"

enum source { IN_OLD_VERSION, WITHOUT_UNDO, WITH_UNDO };

/* Can the undo break a foreign key that the table has in this database? */
static int is_affected(sqlite3 *db, const struct changeset *c, const char *child, bool *out, struct err *e)
{
    const struct changed_table *gains = changeset_table(c, child);
    sqlite3_stmt *parents = NULL;

    *out = false;
    if (sqlite3_prepare_v2(db, "SELECT \"table\" FROM pragma_foreign_key_list(?1, 'main')", -1, &parents, NULL) !=
        SQLITE_OK) {
        return sql_failure(db, e);
    }
    sqlite3_bind_text(parents, 1, child, -1, SQLITE_STATIC);
    while (sqlite3_step(parents) == SQLITE_ROW) {
        const char *parent = (const char *)sqlite3_column_text(parents, 0);
        const struct changed_table *loses = parent != NULL ? changeset_table(c, parent) : NULL;

        /* A key can break if the child table gets rows, or if the parent table loses some. */
        *out = *out || (gains != NULL && (gains->altered != NULL || gains->rows.inserts + gains->rows.updates != 0)) ||
               (loses != NULL && loses->rows.deletes + loses->rows.updates != 0);
    }
    return sqlite3_finalize(parents) == SQLITE_OK ? DUST_OK : sql_failure(db, e);
}

/* Decides whether the table has a foreign key that does not fit its parent. SQLite cannot enforce a key that does not
 * fit its parent, so no application relies on one. */
static bool is_mismatched(sqlite3 *db, const char *table)
{
    char *sql = sqlite3_mprintf("PRAGMA main.foreign_key_check(%Q)", table);
    sqlite3_stmt *check = NULL;
    bool is_mismatch = sql != NULL && sqlite3_prepare_v2(db, sql, -1, &check, NULL) != SQLITE_OK &&
                       strstr(sqlite3_errmsg(db), "foreign key mismatch") != NULL;

    sqlite3_finalize(check);
    sqlite3_free(sql);
    return is_mismatch;
}

/* Appends an expression that names the row `f` of foreign_key_check: by its declared key if it has one beside the
 * rowid, and otherwise by the rowid. */
static void append_row_name(sqlite3_str *out, const struct db_table *d, int encoding)
{
    const char *rowid = db_table_rowid_name(d, true);

    if (!db_table_has_separate_key(d) || rowid == NULL) {
        sqlite3_str_appendall(out, "coalesce(' rowid=' || f.rowid, '')");
        return;
    }
    sqlite3_str_appendall(out, "(SELECT ' '");
    for (unsigned i = 0; i < d->n_declared_key; i++) {
        const char *name = d->columns[d->declared_key[i]].name;

        sqlite3_str_appendall(out, i != 0 ? " || ', ' || " : " || ");
        append_exact_text(out, name, encoding);
        sqlite3_str_appendf(out, " || '=' || quote(t.\"%w\")", name);
    }
    sqlite3_str_appendf(out, " FROM main.\"%w\" t WHERE t.%s = f.rowid)", d->name, rowid);
}

/* Appends a query for the violations in one table: the row, the parent and the source. */
static int append_query(sqlite3_str *out, const struct db_object *o, enum source source, int encoding, struct err *e)
{
    struct db_table *d = NULL;
    int rv = db_table_define(o->name, o->sql, &d, e);

    if (rv != DUST_OK) {
        return rv;
    }
    sqlite3_str_appendall(out, "SELECT f.\"table\" || ");
    append_row_name(out, d, encoding);
    sqlite3_str_appendf(out, ", f.parent, %d FROM pragma_foreign_key_check(", source);
    append_exact_text(out, o->name, encoding);
    sqlite3_str_appendall(out, ", 'main') f");
    db_table_free(d);
    return DUST_OK;
}

/* Collects one table's violations in the version that the undo goes back to. A check that cannot run here, say for lack
 * of a collation, excuses nothing. */
static int collect_old(const struct changeset *c, const struct db_object *o, struct err *e)
{
    sqlite3_str *sql = sqlite3_str_new(NULL);
    int rv;

    sqlite3_str_appendall(sql, "INSERT INTO temp.dust_violations ");
    rv = append_query(sql, o, IN_OLD_VERSION, c->to.encoding, e);
    if (rv == DUST_OK) {
        sqlite3_exec(c->to_db, sqlite3_str_value(sql), NULL, NULL, NULL);
    }
    sqlite3_free(sqlite3_str_finish(sql));
    return rv;
}

/* Collects the foreign key violations that the old version had already, so that they are not blamed on the undo. */
int violations_of_old_version(const struct changeset *c, sqlite3_stmt **out, struct err *e)
{
    if (sqlite3_exec(c->to_db, "CREATE TEMP TABLE dust_violations(child, parent, source)", NULL, NULL, NULL) !=
        SQLITE_OK) {
        return sql_failure(c->to_db, e);
    }
    for (size_t i = 0; i < c->to.n; i++) {
        const struct db_object *o = &c->to.at[i];
        bool is_checked = false;
        int rv = o->kind == KIND_TABLE ? is_affected(c->to_db, c, o->name, &is_checked, e) : DUST_OK;

        if (rv == DUST_OK && is_checked) {
            rv = collect_old(c, o, e);
        }
        if (rv != DUST_OK) {
            return rv;
        }
    }
    if (sqlite3_prepare_v2(c->to_db, "SELECT child, parent FROM temp.dust_violations", -1, out, NULL) != SQLITE_OK) {
        return sql_failure(c->to_db, e);
    }
    return DUST_OK;
}

/* Copies the old version's violations into the temporary table of the live connection or the script. */
static void stage_old(struct attempt *a)
{
    while (a->rv == DUST_OK && sqlite3_step(a->old_violations) == SQLITE_ROW) {
        const char *child = (const char *)sqlite3_column_text(a->old_violations, 0);
        const char *parent = (const char *)sqlite3_column_text(a->old_violations, 1);

        if (child != NULL && parent != NULL) {
            attempt_run(a, "INSERT INTO temp.dust_violations VALUES(%s, %s, %d)", attempt_literal(a, child),
                attempt_literal(a, parent), IN_OLD_VERSION);
        }
    }
    sqlite3_reset(a->old_violations);
}

/* Adds one table's present violations to temp.dust_violations. A last row of NULLs shows that the statement has run. */
static void collect(struct attempt *a, const struct db_object *o, enum source source)
{
    sqlite3_str *query = sqlite3_str_new(NULL);

    if (a->rv == DUST_OK) {
        a->rv = append_query(query, o, source, a->live.encoding, a->e);
    }
    attempt_insert(
        a, o->name, "INSERT INTO temp.dust_violations %s UNION ALL SELECT NULL, NULL, NULL", attempt_keep(a, query));
}

/* Decides whether a table's foreign keys have to be checked, and can be. */
static bool needs_check(struct attempt *a, const struct db_object *o)
{
    /* A table that the undo creates has its definition only in the old version. */
    sqlite3 *db = objects_twin(&a->live, o) != NULL ? a->db : a->set->to_db;
    bool is_needed = false;

    if (a->rv == DUST_OK && o->kind == KIND_TABLE) {
        a->rv = is_affected(db, a->set, o->name, &is_needed, a->e);
    }
    return is_needed && !is_mismatched(db, o->name) &&
           (objects_twin(&a->set->to, o) == NULL || !is_mismatched(a->set->to_db, o->name));
}

/* Chooses the tables whose foreign keys the undo may break, and collects the violations that they have without it. */
void violations_before(struct violations *v, struct attempt *a, const struct db_objects *now)
{
    bool *is_checked = attempt_alloc(a, now->n * sizeof(bool));

    *v = (struct violations){.attempt = a, .now = now};
    for (size_t i = 0; is_checked != NULL && i < now->n; i++) {
        const struct db_object *live = objects_namesake(&a->live, &now->at[i]);

        is_checked[i] = needs_check(a, &now->at[i]);

        /* The temporary table is made only when the first table needs it. */
        if (is_checked[i] && v->is_checked == NULL) {
            v->is_checked = is_checked;
            attempt_temp_table(a, "dust_violations", "child, parent, source");
            stage_old(a);
        }
        if (is_checked[i] && live != NULL && live->kind == KIND_TABLE && !is_mismatched(a->db, live->name)) {
            collect(a, live, WITHOUT_UNDO);
        }
    }
}

/* Adds a conflict for each foreign key violation that the undo has caused. No violation is reported after another
 * conflict, because rows are then missing that the undo would have put back. */
void violations_after(const struct violations *v)
{
    struct attempt *a = v->attempt;

    if (v->is_checked == NULL) {
        return;
    }
    for (size_t i = 0; i < v->now->n; i++) {
        if (v->is_checked[i]) {
            collect(a, &v->now->at[i], WITH_UNDO);
        }
    }

    /* A violation is new if it occurs more often than without the undo, and than in the old version. */
    attempt_insert(a, "foreign keys",
        "INSERT INTO temp.dust_checks SELECT child || ': a foreign key would refer to a row that ' || parent || ' does "
        "not have' FROM temp.dust_violations WHERE NOT EXISTS (SELECT 1 FROM temp.dust_checks WHERE conflict NOT NULL) "
        "GROUP BY child, parent HAVING sum(source = %d) > max(sum(source = %d), sum(source = %d)) UNION ALL SELECT "
        "NULL",
        WITH_UNDO, WITHOUT_UNDO, IN_OLD_VERSION);
    a->n_checks++;
}
