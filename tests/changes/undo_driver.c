/* Runs an undo on plain files, for test_undo_random.py.
 *
 *     undo_driver apply|sql|diff BEFORE AFTER [LIVE [TABLE]]
 *
 * "apply" undoes the change from BEFORE to AFTER in LIVE, and "sql" prints the script for that. "diff" prints the
 * script that makes the change. The exit status is 0, 1 for conflicts in "apply", or 2 for a failure. */
#include <stdio.h>
#include <string.h>

#include "tools/dust/changes/diff/script.h"
#include "tools/dust/changes/undo/undo.h"

static int apply(struct undo *u, sqlite3 *db, struct undo_outcome *outcome, struct err *e)
{
    int rv = undo_set_up(db, e);

    if (rv != DUST_OK) {
        return rv;
    }
    if (sqlite3_exec(db, "PRAGMA synchronous = OFF; BEGIN IMMEDIATE", NULL, NULL, NULL) != SQLITE_OK) {
        return sql_failure(db, e);
    }
    rv = undo_write(u, db, "/* undo */", outcome, e);
    if (rv != DUST_OK || outcome->n_conflicts != 0) {
        return rv;
    }
    return sqlite3_exec(db, "COMMIT", NULL, NULL, NULL) == SQLITE_OK ? DUST_OK : sql_failure(db, e);
}

static int undo(char **argv, struct undo_outcome *outcome, struct err *e)
{
    const struct selection table = {{argv[5]}, argv[5] != NULL};
    struct undo u = {
        .set = {.from_path = argv[3], .to_path = argv[2], .temp_dir = ".", .only_tables = selection_or_null(&table)}};
    struct undo_outcome known;
    sqlite3 *db = NULL;
    int rv = sqlite3_open(argv[4], &db) == SQLITE_OK ? undo_plan(&u, e) : sql_failure(db, e);

    if (rv == DUST_OK) {
        rv = strcmp(argv[1], "sql") == 0 ? undo_print(&u, db, "/* undo */", &known, e) : apply(&u, db, outcome, e);
    }
    undo_free(&u);
    sqlite3_close(db);
    return rv;
}

static int diff(char **argv, struct err *e)
{
    struct changeset c = {.from_path = argv[2], .to_path = argv[3], .temp_dir = "."};
    int rv = changeset_load(&c, e);

    if (rv == DUST_OK) {
        rv = script_print(&c, e);
    }
    changeset_free(&c);
    return rv;
}

int main(int argc, char **argv)
{
    struct undo_outcome outcome = {.n_conflicts = 0};
    struct err e;

    if (argc < 4 || argc > 6 || (argc == 4) != (strcmp(argv[1], "diff") == 0)) {
        fputs("usage: undo_driver apply|sql|diff BEFORE AFTER [LIVE [TABLE]]\n", stderr);
        return 2;
    }
    if ((argc == 4 ? diff(argv, &e) : undo(argv, &outcome, &e)) != DUST_OK) {
        fprintf(stderr, "%s\n", e.text);
        return 2;
    }
    for (uint64_t i = 0; i < outcome.n_conflicts && i < CONFLICTS_KEPT; i++) {
        fprintf(stderr, "%s\n", outcome.conflicts[i]);
    }
    return outcome.n_conflicts != 0;
}
