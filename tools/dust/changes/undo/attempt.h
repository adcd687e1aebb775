/* attempt - one undo as a series of SQL statements, which are either run or printed.
 *
 * The statements depend on the live schema, but not on the live rows: they make their own checks, and put each conflict
 * into temp.dust_checks. So a script finds the conflicts that --apply would find at that moment.
 *
 * A script may run in a shell that goes on after errors. So each step that must not be lost is followed by a check,
 * which puts NULL into that table if it passes, and the script commits only if all of those are there (undo_script.c).
 *
 * After the first failure, which is kept in `rv`, every function here does nothing. The formats are SQLite's. */
#ifndef DUST_TOOLS_CHANGES_UNDO_ATTEMPT_H
#define DUST_TOOLS_CHANGES_UNDO_ATTEMPT_H

#include "tools/dust/changes/diff/changeset.h"

#define CONFLICTS_KEPT 20

struct undo_outcome {
    uint64_t n_conflicts;
    char conflicts[CONFLICTS_KEPT][ERR_TEXT_MAX]; /* the first ones */
    uint64_t new_rowids;                          /* so many rows found their rowid taken */
    unsigned rebuilt;                             /* full-text indexes */
};

/* Set the fields up to `e`, and leave the rest zero. */
struct attempt {
    sqlite3 *db;
    struct changeset *set;        /* from the version after the transaction to the one before it */
    sqlite3_stmt *old_violations; /* see violations.h */
    const char *mark;             /* a comment that begins every statement that is run, and a script's transaction */
    sqlite3_str *script;          /* what is not printed yet. NULL: the statements are run */
    struct undo_outcome *outcome;
    struct err *e;

    int rv;
    struct db_objects live; /* as they were when the attempt began */
    sqlite3_stmt *parser;   /* for append_exact */
    unsigned n_checks;
    bool has_sequences;  /* temp.dust_sequences is in use */
    sqlite3_str *drops;  /* statements for the temporary tables */
    struct buffer owned; /* pointers that are freed at the end */
};

void attempt_begin(struct attempt *a);

/* Frees everything, `script` too, and returns `rv`. */
int attempt_end(struct attempt *a);

/* ---- memory that lasts until the end ---- */

/* Zeros. NULL: the attempt has failed. */
void *attempt_alloc(struct attempt *a, size_t size);

/* These give an empty text if the attempt has failed. The second finishes `text`. */
const char *attempt_text(struct attempt *a, const char *format, ...);
const char *attempt_keep(struct attempt *a, sqlite3_str *text);

/* An expression with exactly this text. */
const char *attempt_literal(struct attempt *a, const char *text);

/* ---- statements ---- */

/* For one that uses a temporary table. It cannot write anything once the transaction has been rolled back. */
void attempt_run(struct attempt *a, const char *format, ...);

/* For one that uses none. In a script it begins a transaction if there is none, which the last check rolls back. */
void attempt_change(struct attempt *a, const char *format, ...);

/* The same for an INSERT that changes at least one row, with a check that it has. `about` is for the message. */
void attempt_insert(struct attempt *a, const char *about, const char *format, ...);

void attempt_create(struct attempt *a, const struct db_object *o);
void attempt_drop(struct attempt *a, const struct db_object *o);

void attempt_temp_table(struct attempt *a, const char *name, const char *columns);
void attempt_drop_temp_tables(struct attempt *a);

/* Only when the statements are run. NULL: the attempt has failed. */
sqlite3_stmt *attempt_prepare(struct attempt *a, const char *format, ...);

/* Fails with the connection's last error, and the remedy if there is one. */
void attempt_fail(struct attempt *a);

/* ---- conflicts ---- */

/* Records a conflict. */
void conflict(struct attempt *a, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Records a conflict unless the SQL condition holds. */
void attempt_expect(struct attempt *a, const char *otherwise, const char *condition, ...);

/* Adds those that the statements have found to the outcome. */
void attempt_read_conflicts(struct attempt *a);

#endif
