/* Invariant: COMMIT is reached with the transaction open only if every check has run and passed.
 *
 * Failure cases, also in a shell that goes on after errors
 *   - A conflict, or a statement that fails: a check fails or is missing, and the verdict rolls back.
 *   - BEGIN IMMEDIATE fails: the savepoint begins the transaction instead.
 *   - SQLite rolls back on the way: the temporary tables are gone, so no row is written. Any other statement begins a
 *     new transaction, in which the verdict finds no checks.
 *   - The schema is not the one for which the statements were made: that is a conflict.
 *   - The script is cut short: it has no COMMIT.
 *
 * With conflicts that are known when it is printed, the script is a dry run: it lists them and ends with ROLLBACK. It
 * fails if they have gone, because --apply would then write. */
#include "tools/dust/changes/undo/undo_script.h"

#include <inttypes.h>

#include "tools/dust/changes/diff/script_text.h"
#include "tools/dust/common/text.h"

#define HAS_CONFLICTS "EXISTS (SELECT 1 FROM temp.dust_checks WHERE conflict NOT NULL)"
#define PRINT_AGAIN "since this script was printed. Print it again"

/* Prints the comment with which the script begins: how to use it, and the conflicts that are known. */
static void print_header(const struct undo_outcome *known)
{
    print_line("-- This does what --apply does. If it meets a conflict, it lists that and changes nothing.");
    print_line("-- Each row has one line, with its values as the transaction left them (dust_now_N) and as they were");
    print_line("-- before (dust_old_N). To leave a row as it is, delete its line.");
    print_line("-- Run it on a connection of its own, because it leaves foreign keys turned off.");
    if (known->n_conflicts == 0) {
        return;
    }
    print_line("--");
    print_line("-- THIS SCRIPT CHANGES NOTHING AS IT IS. Resolve these conflicts, and delete the line marked DRY RUN:");
    for (uint64_t i = 0; i < known->n_conflicts && i < CONFLICTS_KEPT; i++) {
        print_line("--   %s", known->conflicts[i]);
    }
    if (known->n_conflicts > CONFLICTS_KEPT) {
        print_line("--   and %" PRIu64 " more", known->n_conflicts - CONFLICTS_KEPT);
    }
}

/* Adds checks that the schema is still the one for which the script was printed. */
static void expect_same_schema(struct attempt *a)
{
    unsigned n = 0;

    for (size_t i = 0; i < a->live.n; i++) {
        const struct db_object *o = &a->live.at[i];
        sqlite3_str *condition;

        if (sqlite3_strnicmp(o->name, "sqlite_", 7) == 0) {
            continue;
        }
        condition = sqlite3_str_new(NULL);
        append_is_defined(condition, o, a->live.encoding);
        attempt_expect(a, attempt_text(a, "%s: the %s has been changed " PRINT_AGAIN, o->name, o->type), "%s",
            attempt_keep(a, condition));
        n++;
    }

    /* The count notices objects that have been added. */
    attempt_expect(a, "the schema has been changed " PRINT_AGAIN,
        "(SELECT count(*) FROM main.sqlite_master WHERE sql NOT NULL AND lower(substr(name, 1, 7)) != 'sqlite_') = %u",
        n);
}

/* Adds checks that the triggers of the changed tables are still in the same order. It decides in which order they fire,
 * and the script creates them again. */
static void expect_same_trigger_order(struct attempt *a)
{
    static const char place[] = "(SELECT rowid FROM main.sqlite_master WHERE type = 'trigger' AND name = ";
    const struct db_object *last = NULL;

    for (size_t i = 0; i < a->live.n; i++) {
        const struct db_object *o = &a->live.at[i];

        if (o->kind != KIND_TRIGGER || changeset_table(a->set, o->table) == NULL) {
            continue;
        }
        if (last != NULL) {
            attempt_expect(a, "the order of the triggers has been changed " PRINT_AGAIN, "%s%s) < %s%s)", place,
                attempt_literal(a, last->name), place, attempt_literal(a, o->name));
        }
        last = o;
    }
}

/* Adds checks that the script's connection has the settings that the statements rely on. A temporary table with the
 * name of one in the database could be written in its place. */
static void expect_plain_connection(struct attempt *a)
{
    attempt_expect(a, "foreign keys could not be turned off. Run the script outside a transaction",
        "NOT (SELECT * FROM pragma_foreign_keys)");
    attempt_expect(a, "constraints are not checked. Turn PRAGMA ignore_check_constraints off",
        "NOT (SELECT * FROM pragma_ignore_check_constraints)");
    attempt_expect(a, "a temporary trigger or table is in the way. Run the script on a new connection",
        "NOT EXISTS (SELECT 1 FROM temp.sqlite_master WHERE type = 'trigger' OR lower(name) IN "
        "(SELECT lower(name) FROM main.sqlite_master EXCEPT SELECT 'dust_checks'))");
    attempt_expect(a, "the database has another encoding", "hex('a') = %Q",
        a->live.encoding == SQLITE_UTF8      ? "61"
        : a->live.encoding == SQLITE_UTF16LE ? "6100"
                                             : "0061");
}

void undo_script_begin(struct attempt *a, const struct undo_outcome *known)
{
    print_header(known);
    attempt_run(a, "PRAGMA foreign_keys = OFF");
    attempt_run(a, "%s BEGIN IMMEDIATE", a->mark);
    attempt_run(a, "SAVEPOINT undo");
    attempt_temp_table(a, "dust_checks", "conflict");
    expect_plain_connection(a);
    expect_same_schema(a);
    expect_same_trigger_order(a);
}

/* Prints the end of the script: the verdict on all checks, and the COMMIT that depends on it. */
void undo_script_end(struct attempt *a, const struct undo_outcome *known)
{
    /* If SQLite has rolled back on the way, the table is gone. The verdict then finds an empty one, and fails. */
    attempt_change(a, "CREATE TEMP TABLE IF NOT EXISTS dust_checks(conflict)");
    attempt_run(a, VERDICT_TABLE_SQL, "the undo has changed nothing. `dust undo` without --sql lists the conflicts");
    attempt_run(
        a, "SELECT 'Nothing was changed: ' || conflict AS conflict FROM temp.dust_checks WHERE conflict NOT NULL");

    /* A dry run opens a comment that hides the COMMIT, and that the last line closes. */
    if (known->n_conflicts != 0) {
        attempt_run(a, VERDICT_SQL HAS_CONFLICTS "; ROLLBACK; /* DRY RUN: this line hides the rest");
    }
    attempt_run(a, VERDICT_SQL "count(*) = %u AND count(conflict) = 0 FROM temp.dust_checks", a->n_checks);
    attempt_run(a, DROP_VERDICT_SQL);
    attempt_drop_temp_tables(a);
    attempt_run(a, "COMMIT");
    if (known->n_conflicts != 0 && a->rv == DUST_OK) {
        print_line("-- */");
    }
}
