/* statements - random reads and writes of the cells (cells.h), in SQL. Each row is checked when it is returned. */
#ifndef DUST_SIM_STATEMENTS_H
#define DUST_SIM_STATEMENTS_H

#include <sqlite3.h>
#include <stdbool.h>
#include <stdint.h>

#include "tests/sim/cells.h"

/* A connection, as far as the statements need to know it. */
struct session {
    sqlite3 *db;
    bool speculative;    /* speculative_reads */
    bool has_temp;       /* it has the temporary table */
    bool changes_schema; /* it replaces the view now and then */
    int cell;            /* the cell that it used last, which is likely to be in SQLite's cache */
    int next_slot;       /* if it is not a cell, the next read is of this slot */
    bool rolled_back;    /* its last transaction rolled back on an uncommitted version */

    /* Of the current transaction. */
    struct script *script;
    bool writing;     /* it is a write transaction by now */
    unsigned written; /* a bit for each slot that it has written */
    bool changed;     /* it has changed a page */
    bool uncommitted; /* a provisional read has shown uncommitted data */
};

/* Makes the next statements likely to use that slot. */
void statements_aim(struct session *s, int slot);

/* The functions that return an int return SQLite's code. */
int statements_make_tables(sqlite3 *db);
int statements_make_temp(struct session *s);

void statements_begin(struct session *s, struct script *script, bool writing);
int statements_read(struct session *s);
int statements_write(struct session *s);

/* Updates a cell in the middle of a scan. */
int statements_write_in_scan(struct session *s);

/* Rolls back while a query is unfinished, which keeps the snapshot, and then reads outside the transaction. */
void statements_read_past_rollback(struct session *s);

/* Runs an INSERT with a RETURNING clause that reads a cell. */
int statements_insert_returning(struct session *s, const char *insert);

/* Reads every slot, and checks that a state from `least` on has those values. */
int statements_read_all(sqlite3 *db, uint64_t least);

#endif
