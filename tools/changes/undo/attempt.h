/* attempt - the state of an undo within its transaction, and how its parts run SQL and report conflicts. */
#ifndef DUST_TOOLS_CHANGES_UNDO_ATTEMPT_H
#define DUST_TOOLS_CHANGES_UNDO_ATTEMPT_H

#include "tools/changes/diff/changeset.h"

#define CONFLICTS_KEPT 20

/* Begins as zeros. */
struct undo_outcome {
    uint64_t n_conflicts;
    char conflicts[CONFLICTS_KEPT][ERR_TEXT_MAX]; /* the first ones */
    uint64_t new_rowids;                          /* so many rows found their rowid taken */
    unsigned rebuilt;                             /* full-text indexes */
};

struct attempt {
    sqlite3 *db;
    struct changeset *set;  /* from the version after the transaction to the one before it */
    const char *mark;       /* a comment that begins every statement */
    struct db_objects live; /* as they were when the attempt began */
    struct undo_outcome *outcome;
};

/* These return DUST_OK, so that the search for conflicts goes on. */
int conflict(struct attempt *a, const char *format, ...) __attribute__((format(printf, 2, 3)));
int row_conflict(
    struct attempt *a, const struct changed_table *t, const struct row *row, const char *why, struct err *e);

/* Sets *e from the connection's last error, with the remedy if there is one. */
int attempt_failure(const struct attempt *a, struct err *e);

/* The formats are SQLite's. Only the first statement of the text counts. */
int attempt_prepare(struct attempt *a, sqlite3_stmt **out, struct err *e, const char *format, ...);

/* A broken constraint is a conflict. */
int attempt_run(struct attempt *a, struct err *e, const char *format, ...);

#endif
