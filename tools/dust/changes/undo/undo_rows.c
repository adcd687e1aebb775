/* An update is a delete and an insert, so no UNIQUE constraint ever sees an old value beside a new one.
 *
 *   1. Each row that is to go or change is found by its declared key, compared with the live one, and deleted. Only a
 *      row without a key, or with NULL in it, is found by its rowid.
 *   2. The values in columns that the table has got since are kept aside. So are all other rows, if the table is to get
 *      its old definition back.
 *   3. Each row that is to come back gets a rowid: the one that it has now or had before, or else a new one.
 *   4. The rows are inserted, and compared with what was stored.
 *
 * The state of a staged row goes from 0 to CHECKED to DONE, or becomes the text of a conflict. */
#include "tools/dust/changes/undo/undo_rows.h"

#include <string.h>

#include "tools/dust/changes/undo/staging.h"

#define CHECKED "1"
#define DONE "2"
#define REFUSED "'the row would break a constraint, or not keep its values'"

/* Patterns for row_layout_join. The plus takes the column's affinity away, which would make '1' equal to 1. */
#define DIFFERS_FROM(value) "typeof(t.@) != typeof(" value ") OR +t.@ COLLATE BINARY IS NOT " value
#define CHANGED_SINCE " THEN 'the row has been changed since, in the column ' || $"

/* ---- pieces of SQL ---- */

static const char *columns(
    const struct table_undo *w, const struct row_layout *s, const char *pattern, const char *separator)
{
    return row_layout_join(w->attempt, s, STORED_COLUMNS, s, pattern, separator);
}

/* The columns of the live table that `staged` does not have. */
static const char *added(const struct table_undo *w, const struct row_layout *staged, const char *pattern)
{
    return row_layout_join(w->attempt, &w->live, ADDED_COLUMNS, staged, pattern, "");
}

static const char *same_key(const struct table_undo *w, const struct row_layout *staged, const struct row_layout *in)
{
    return row_layout_join(w->attempt, staged, KEY_COLUMNS, in, "t.@ = +s.c#^", " AND ");
}

/* Returns a condition: `t` is the staged row `s`, going by the hidden rowid if the table has one, and otherwise by the
 * key. */
static const char *same_row(const struct table_undo *w, const struct row_layout *staged, const struct row_layout *in)
{
    return in->rowid != NULL ? attempt_text(w->attempt, "t.%s = s.id", in->rowid) : same_key(w, staged, in);
}

/* Returns a condition: the staged row has a declared key without NULL. */
static const char *has_key(const struct table_undo *w, const struct row_layout *staged)
{
    if (staged->table->n_declared_key == 0) {
        return "0";
    }
    return row_layout_join(w->attempt, staged, KEY_COLUMNS, staged, "s.c# NOT NULL", " AND ");
}

/* Returns a condition: `t` has exactly the values and types of the staged row. */
static const char *same_values(const struct table_undo *w, const struct row_layout *staged)
{
    return attempt_text(
        w->attempt, "CASE %s ELSE 1 END", columns(w, staged, "WHEN " DIFFERS_FROM("s.c#") " THEN 0", " "));
}

/* Returns a condition: at least `count` rows of the table look like the staged one. It may err towards yes. */
static const char *has_lookalikes(const struct table_undo *w, const struct row_layout *staged, int count)
{
    return attempt_text(w->attempt, "(%s) IN (SELECT %s FROM %s t GROUP BY %s HAVING count(*) >= %d)",
        columns(w, staged, "quote(s.c#)", ", "), columns(w, staged, "quote(t.@)", ", "), w->name,
        columns(w, staged, "quote(t.@)", ", "), count);
}

/* Reports the conflicts of the staged rows. A row that has no conflict and is not in `state` has missed a step. */
static void report(const struct table_undo *w, const char *rows, const struct row_layout *staged, const char *state)
{
    struct attempt *a = w->attempt;
    const char *key = row_layout_join(a, staged, KEY_COLUMNS, staged, "$ || '=' || quote(s.c#)", " || ', ' || ");

    attempt_run(a,
        "INSERT INTO temp.dust_checks SELECT %s || ' ' || substr(%s, 1, 300) || ': ' || state FROM %s s "
        "WHERE typeof(state) = 'text'",
        attempt_literal(a, w->table->name), key[0] != '\0' ? key : "'rowid=' || s.id", rows);
    attempt_expect(a, attempt_text(a, "%s: not all of its rows could be written", w->table->name),
        "NOT EXISTS (SELECT 1 FROM %s WHERE state != %s AND (typeof(state) != 'text' OR changes() = 0))", rows, state);
}

/* ---- the table as it is now ---- */

/* Compares the live table's definition with the one that the undo expects. Returns why the table cannot take the rows,
 * or NULL. `whole` is the table, or the virtual table that owns it. */
static const char *compare_definitions(
    struct table_undo *w, const struct db_object *live, const struct db_object *whole)
{
    static const char altered[] = "the table has been altered since, and has lost a column or its key";
    struct attempt *a = w->attempt;
    const struct changed_table *t = w->table;

    if (live == NULL) {
        return t->is_created ? NULL : "the table has been dropped or renamed since";
    }

    /* The undo drops this table, so it must be exactly as the transaction left it. */
    if (t->altered != NULL || t->is_dropped) {
        return objects_twin(&a->set->from, live) != NULL ? NULL : "the table has been altered since";
    }
    if (strcmp(live->sql, whole->sql) == 0) {
        return NULL;
    }
    if (live->kind != KIND_TABLE || whole->kind != KIND_TABLE) {
        return altered;
    }

    /* The table has been altered since. It can still take the rows if it has kept its columns and its key. */
    a->rv = db_table_define_encoded(live->name, live->sql, a->live.encoding, &w->changed, a->e);
    if (a->rv != DUST_OK) {
        return NULL;
    }
    return columns_are_kept(t->definition, whole->sql, w->changed, live->sql) &&
                   keys_are_same(t->definition, w->changed)
               ? NULL
               : altered;
}

/* Sets the layouts of the staged rows and of the table. Returns false if the attempt has failed. */
static bool set_layouts(struct table_undo *w)
{
    struct attempt *a = w->attempt;
    const struct changed_table *t = w->table;

    if (!row_layout_set(&w->old, a, t->is_dropped ? a->set->from_db : a->set->to_db, t->definition, t->columns)) {
        return false;
    }

    /* They are all the same, unless the transaction or a later one has altered the table. */
    w->now = w->old;
    if (t->altered != NULL && !row_layout_set(&w->now, a, a->set->from_db, t->altered, NULL)) {
        return false;
    }
    w->live = w->now;
    w->target = t->altered != NULL ? &w->old : &w->live;
    return w->changed == NULL || row_layout_set(&w->live, a, a->db, w->changed, NULL);
}

/* ---- taking rows out ---- */

/* Gives a conflict to each row that cannot be identified, if the table has values in newer columns. Values in newer
 * columns stay with their row, so it has to be certain which row that is. Without a key it is not if another row looks
 * the same, or if the changes may be only those of a VACUUM that has renumbered the rows. */
static void check_identity(const struct table_undo *w)
{
    const struct row_counts *n = &w->table->rows;

    attempt_run(w->attempt,
        "UPDATE %s AS s SET state = 'the row has no key, so its values in the newer columns cannot be told from those "
        "of another row' WHERE state = " CHECKED
        " AND NOT (%s) AND %s AND EXISTS (SELECT 1 FROM %s t WHERE CASE %s END)",
        w->now_rows, has_key(w, &w->now), n->inserts != 0 && n->updates != 0 ? "1" : has_lookalikes(w, &w->now, 2),
        w->name, added(w, &w->now, " WHEN " DIFFERS_FROM("~") " THEN 1"));
}

/* Compares each row that the transaction left with the live one, and sets its state to CHECKED or to a conflict. */
static void check_rows(const struct table_undo *w)
{
    struct attempt *a = w->attempt;
    const char *newer = added(w, &w->now, " WHEN " DIFFERS_FROM("~") CHANGED_SINCE);

    /* The rowid may have changed since, so a row that has a key is looked up by that. */
    if (w->live.rowid != NULL && w->now.table->n_declared_key != 0) {
        attempt_run(a, "UPDATE %s AS s SET id = (SELECT t.%s FROM %s t WHERE %s) WHERE %s", w->now_rows, w->live.rowid,
            w->name, same_key(w, &w->now, &w->live), has_key(w, &w->now));
    }

    /* A row that is deleted for good must also have the defaults in its newer columns. One that comes back keeps their
     * values. */
    attempt_run(a,
        "UPDATE %s AS s SET state = coalesce((SELECT CASE %s WHEN s.n IN (SELECT n FROM %s) THEN " CHECKED
        "%s ELSE " CHECKED " END FROM %s t WHERE %s), 'the row has been deleted since')",
        w->now_rows, columns(w, &w->now, "WHEN " DIFFERS_FROM("s.c#") CHANGED_SINCE, " "), w->old_rows, newer, w->name,
        same_row(w, &w->now, &w->live));
    if (newer[0] != '\0' && w->live.rowid != NULL) {
        check_identity(w);
    }
}

/* Copies the values in the columns that the table has got since, so that the rows get them back when they are inserted
 * again. */
static void keep_added_values(struct table_undo *w)
{
    struct attempt *a = w->attempt;
    const char *names = added(w, &w->now, ", c#");

    if (names[0] == '\0') {
        return;
    }
    w->kept = attempt_text(a, "dust_kept_%u", staging_number(a, w->table));
    attempt_temp_table(a, w->kept, attempt_text(a, "n INTEGER PRIMARY KEY%s", names));
    attempt_run(a, "INSERT INTO temp.%s SELECT s.n%s FROM %s s CROSS JOIN %s t ON %s", w->kept,
        added(w, &w->now, ", t.@"), w->now_rows, w->name, same_row(w, &w->now, &w->live));
    attempt_expect(a, attempt_text(a, "%s: its newer columns could not be read", w->table->name),
        "NOT EXISTS (SELECT 1 FROM %s WHERE state = " CHECKED " AND n NOT IN (SELECT n FROM temp.%s))", w->now_rows,
        w->kept);
}

/* Deletes the checked rows, and marks those that are really gone as DONE. */
static void delete_rows(const struct table_undo *w)
{
    struct attempt *a = w->attempt;
    bool by_rowid = w->live.rowid != NULL;

    attempt_run(a, "DELETE FROM %s WHERE (%s) IN (SELECT %s FROM %s s WHERE state = " CHECKED ")", w->name,
        by_rowid ? w->live.rowid : row_layout_join(a, &w->now, KEY_COLUMNS, &w->live, "@^", ", "),
        by_rowid ? "id" : row_layout_join(a, &w->now, KEY_COLUMNS, &w->live, "+s.c#", ", "), w->now_rows);
    attempt_run(a,
        "UPDATE %s AS s SET state = " DONE " WHERE state = " CHECKED " AND NOT EXISTS (SELECT 1 FROM %s t WHERE %s)",
        w->now_rows, w->name, same_row(w, &w->now, &w->live));
}

/* Copies all remaining rows aside, because the table is about to be dropped, and created with its old definition. */
static void keep_other_rows(struct table_undo *w)
{
    struct attempt *a = w->attempt;
    const char *lost = added(w, &w->old, " WHEN " DIFFERS_FROM("~") " THEN 1");

    if (lost[0] != '\0') {
        attempt_expect(a,
            attempt_text(a, "%s: values have been written since to columns that the undo would drop", w->table->name),
            "NOT EXISTS (SELECT 1 FROM %s t WHERE CASE%s END)", w->name, lost);
    }
    w->kept = attempt_text(a, "dust_kept_%u", staging_number(a, w->table));
    attempt_temp_table(a, w->kept, attempt_text(a, "id, %s", columns(w, &w->old, "c#", ", ")));
    attempt_run(a, "INSERT INTO temp.%s SELECT %s, %s FROM %s t", w->kept,
        w->live.rowid != NULL ? w->live.rowid : "NULL", columns(w, &w->old, "t.@", ", "), w->name);
    attempt_expect(a, attempt_text(a, "%s: its rows could not be read", w->table->name),
        "(SELECT count(*) FROM temp.%s) = (SELECT count(*) FROM %s)", w->kept, w->name);
}

/* Checks and deletes the rows that the transaction has inserted or updated. */
static void take_out(struct table_undo *w)
{
    struct attempt *a = w->attempt;
    const struct changed_table *t = w->table;

    check_rows(w);
    if (t->is_dropped) {
        /* The rows go with their table, which must not have got any others. */
        report(w, w->now_rows, &w->now, CHECKED);
        attempt_expect(a,
            attempt_text(a, ROWS_WOULD_BE_LOST, t->stored->owner != NULL ? t->stored->owner->name : t->name),
            "(SELECT count(*) FROM %s) <= (SELECT count(*) FROM %s)", w->name, w->now_rows);
        return;
    }
    keep_added_values(w);
    delete_rows(w);
    report(w, w->now_rows, &w->now, DONE);

    /* An update whose row could not be taken out must not put its old row back. */
    attempt_run(a, "DELETE FROM %s WHERE n IN (SELECT n FROM %s WHERE state != " DONE ")", w->old_rows, w->now_rows);
}

/* The first half of a table's undo, steps 1 and 2 above: stages its rows, and deletes those that are to go or
 * change. */
void undo_rows_take_out(struct table_undo *w, struct attempt *a, const struct changed_table *t)
{
    const struct db_object *whole = t->stored->owner != NULL ? t->stored->owner : t->stored;
    const char *why_not;

    w->attempt = a;
    w->table = t;
    if (a->rv != DUST_OK || table_is_default_config(t)) {
        return;
    }
    why_not = compare_definitions(w, objects_namesake(&a->live, whole), whole);
    if (why_not != NULL) {
        conflict(a, "%s: %s", t->name, why_not);
        return;
    }
    if (!set_layouts(w)) {
        return;
    }
    w->name = attempt_text(a, "main.\"%w\"", t->name);
    w->now_rows = attempt_text(a, "temp.dust_now_%u", staging_number(a, t));
    w->old_rows = attempt_text(a, "temp.dust_old_%u", staging_number(a, t));
    w->is_staged = true;
    stage_rows(a, t, &w->now, &w->old);

    /* The counts are those of the undo, which deletes what the transaction has inserted. */
    if (t->rows.deletes + t->rows.updates != 0) {
        take_out(w);
    }
    if (t->altered != NULL) {
        keep_other_rows(w);
    }
}

/* ---- putting rows back ---- */

/* Returns an INSERT OR `action` that copies from the temporary table `rows`. With `with_added`, it joins the kept
 * values of the newer columns. */
static const char *insert_sql(const struct table_undo *w, const char *action, const char *rows, bool with_added)
{
    struct attempt *a = w->attempt;
    const char *rowid = w->target->rowid;

    return attempt_text(a, "INSERT OR %s INTO %s(%s%s%s) SELECT %s%s%s FROM %s s%s", action, w->name,
        columns(w, &w->old, "@", ", "), with_added ? added(w, &w->now, ", @") : "",
        rowid != NULL ? attempt_text(a, ", %s", rowid) : "", columns(w, &w->old, "s.c#", ", "),
        with_added ? added(w, &w->now, ", k.c#") : "", rowid != NULL ? ", s.id" : "", rows,
        with_added ? attempt_text(a, " CROSS JOIN temp.%s k USING(n)", w->kept) : "");
}

/* Puts back the rows that keep_other_rows has copied, and checks that the old definition has taken them all
 * unchanged. */
static void restore_other_rows(const struct table_undo *w)
{
    struct attempt *a = w->attempt;
    const char *kept = attempt_text(a, "temp.%s", w->kept);

    attempt_run(a, "%s", insert_sql(w, "IGNORE", kept, false));
    attempt_expect(a,
        attempt_text(a, "%s: rows have been written since that its old definition does not allow, or would change",
            w->table->name),
        "(SELECT count(*) FROM %s) = (SELECT count(*) FROM %s) AND "
        "NOT EXISTS (SELECT %s FROM %s s EXCEPT SELECT %s FROM %s t)",
        kept, w->name, columns(w, &w->old, "quote(s.c#)", ", "), kept, columns(w, &w->old, "quote(t.@)", ", "),
        w->name);
}

/* Sets each row that is to come back to CHECKED, or to a conflict if a live row has its key. */
static void check_keys_are_free(const struct table_undo *w)
{
    struct attempt *a = w->attempt;
    const char *same = same_values(w, &w->old);

    if (w->old.table->n_declared_key == 0) {
        attempt_run(a, "UPDATE %s SET state = " CHECKED, w->old_rows);
    } else {
        attempt_run(a,
            "UPDATE %s AS s SET state = coalesce((SELECT CASE WHEN %s THEN 'the row is there again' ELSE 'another row "
            "has taken its key since' END FROM %s t WHERE %s), " CHECKED ")",
            w->old_rows, same, w->name, same_key(w, &w->old, w->target));
    }

    /* A row without a key counts as being there again if its rowid has the same values. */
    if (w->target->rowid != NULL) {
        attempt_run(a,
            "UPDATE %s AS s SET state = CASE WHEN NOT (%s) AND EXISTS (SELECT 1 FROM %s t WHERE %s AND %s) THEN 'the "
            "row is there again' ELSE state END",
            w->old_rows, has_key(w, &w->old), w->name, same_row(w, &w->old, w->target), same);
    }
}

/* Returns a condition: a virtual table may refer to the staged row by its rowid. Where only the application knows, that
 * holds if the undo writes a full-text row with the same one. */
static const char *is_referred_to(const struct table_undo *w)
{
    struct attempt *a = w->attempt;
    const char *condition = w->table->stored->rowid_use == ROWIDS_USED ? "1" : "0";

    /* After a conflict, the full-text rows may not have been staged. */
    for (size_t i = 0; a->outcome->n_conflicts == 0 && i < a->set->n_tables; i++) {
        const struct changed_table *t = &a->set->tables[i];

        if (object_is_fts_content(t->stored)) {
            condition =
                attempt_text(a, "%s OR s.id IN (SELECT c0 FROM temp.dust_old_%u)", condition, staging_number(a, t));
        }
    }
    return condition;
}

/* Gives each row that is to come back a rowid that is free. */
static void choose_rowids(const struct table_undo *w)
{
    struct attempt *a = w->attempt;
    const char *rowid = w->target->rowid, *old = w->old_rows;
    const char *moved = attempt_text(a, "dust_moved_%u", staging_number(a, w->table));

    /* A rowid is taken if a live row has it, or if an updated row is going to keep it. */
    const char *is_taken = attempt_text(a,
        "state = " CHECKED
        " AND (EXISTS (SELECT 1 FROM %s t WHERE t.%s = s.id) OR s.id IN (SELECT w.id FROM %s w JOIN %s o "
        "USING(n) WHERE o.id IS NULL))",
        w->name, rowid, w->now_rows, old);

    if (w->table->stored->rowid_use != ROWIDS_UNUSED) {
        attempt_run(a,
            "UPDATE %s AS s SET state = 'another row has taken its rowid since, which a virtual table may refer to' "
            "WHERE %s AND (%s)",
            old, is_taken, is_referred_to(w));
    }

    /* The command knows from the log that a transaction is undone already. A script that runs twice has only the
     * rows. */
    if (a->script != NULL) {
        attempt_run(a,
            "UPDATE %s AS s SET state = 'the row may be there again, under another rowid. Use --apply' WHERE NOT (%s) "
            "AND %s AND %s",
            old, has_key(w, &w->old), is_taken, has_lookalikes(w, &w->old, 1));
    }

    /* Number the rows whose rowid is taken. Below, they get the rowids that follow the highest one in use. */
    attempt_temp_table(a, moved, "place INTEGER PRIMARY KEY, n INTEGER UNIQUE");
    attempt_run(a, "INSERT INTO temp.%s(n) SELECT n FROM %s s WHERE %s ORDER BY n", moved, old, is_taken);
    if (a->script == NULL && a->rv == DUST_OK) {
        a->outcome->new_rowids += (uint64_t)sqlite3_changes(a->db);
    }
    attempt_run(
        a, "UPDATE %s AS s SET id = (SELECT w.id FROM %s w WHERE w.n = s.n) WHERE id IS NULL", old, w->now_rows);
    attempt_run(a,
        "UPDATE %s AS s SET id = (SELECT max(id) FROM (SELECT max(%s) AS id FROM %s UNION ALL SELECT max(id) FROM %s)) "
        "+ (SELECT place FROM temp.%s m WHERE m.n = s.n) WHERE n IN (SELECT n FROM temp.%s)",
        old, rowid, w->name, old, moved, moved);
}

/* Inserts the first refused rows once more, to learn which constraint they break. One that is there has other values. */
static void explain_refusals(const struct table_undo *w, bool has_added)
{
    struct attempt *a = w->attempt;
    sqlite3_stmt *rows = attempt_prepare(a,
        "SELECT n, %s FROM %s s WHERE state = " REFUSED " AND NOT EXISTS (SELECT 1 FROM %s t WHERE %s) LIMIT %d",
        has_added ? attempt_text(a, "n IN (SELECT n FROM temp.%s)", w->kept) : "0", w->old_rows, w->name,
        same_row(w, &w->old, w->target), CONFLICTS_KEPT);

    while (a->rv == DUST_OK && sqlite3_step(rows) == SQLITE_ROW) {
        long long n = sqlite3_column_int64(rows, 0);
        sqlite3_stmt *insert = attempt_prepare(
            a, "%s WHERE s.n = %lld", insert_sql(w, "ABORT", w->old_rows, sqlite3_column_int(rows, 1) != 0), n);

        if (insert != NULL && (sqlite3_step(insert) & 0xff) == SQLITE_CONSTRAINT) {
            attempt_run(a, "UPDATE %s SET state = %Q WHERE n = %lld", w->old_rows, sqlite3_errmsg(a->db), n);
        }
        sqlite3_finalize(insert);
        if (a->rv == DUST_OK && sqlite3_get_autocommit(a->db)) {
            a->rv = err_set(a->e, DUST_IO, "SQLite has rolled the transaction back");
        }
    }
    sqlite3_finalize(rows);
}

/* Inserts the old rows, and reports those that were not stored exactly. */
static void insert_rows(const struct table_undo *w)
{
    struct attempt *a = w->attempt;
    bool has_added = w->kept != NULL && w->table->altered == NULL;

    check_keys_are_free(w);
    if (w->target->rowid != NULL) {
        choose_rowids(w);
    }

    /* OR IGNORE overrides the table's own ON CONFLICT, which could replace a later row. The rows that have kept values
     * in newer columns go first, and the others get the defaults. */
    if (has_added) {
        attempt_run(a, "%s WHERE s.state = " CHECKED, insert_sql(w, "IGNORE", w->old_rows, true));
    }
    attempt_run(a, "%s WHERE s.state = " CHECKED "%s", insert_sql(w, "IGNORE", w->old_rows, false),
        has_added ? attempt_text(a, " AND s.n NOT IN (SELECT n FROM temp.%s)", w->kept) : "");
    attempt_run(a,
        "UPDATE %s AS s SET state = CASE WHEN EXISTS (SELECT 1 FROM %s t WHERE %s AND %s) THEN " DONE " ELSE " REFUSED
        " END WHERE state = " CHECKED,
        w->old_rows, w->name, same_row(w, &w->old, w->target), same_values(w, &w->old));
    if (a->script == NULL) {
        explain_refusals(w, has_added);
    }
    report(w, w->old_rows, &w->old, DONE);
}

/* The second half of a table's undo, steps 3 and 4 above: inserts the rows that are to come back. */
void undo_rows_put_back(struct table_undo *w)
{
    const struct changed_table *t = w->table;

    if (w->is_staged && !t->is_dropped) {
        /* SQLite has put rows of its own into this table, which would be in the way. */
        if (table_is_prefilled(t)) {
            attempt_change(w->attempt, "DELETE FROM %s", w->name);
        }
        if (t->altered != NULL) {
            restore_other_rows(w);
        }
        if (t->rows.inserts + t->rows.updates != 0) {
            insert_rows(w);
        }
    }
    db_table_free(w->changed);
}
