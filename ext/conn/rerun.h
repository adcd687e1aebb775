/* rerun - records a query and its rows, and later tells whether it gives the same rows again.
 *
 * A query is run again only if it is certain to be the same query, and to have no effect:
 *   - Its parameters are known exactly. SQLite shows them as SQL text, which will do for integers, BLOBs and NULL. There
 *     a REAL is rounded and a TEXT ends at its first NUL. A query with a TEXT has its parameters copied, if it was read to
 *     its end and SQLite has sqlite3_transfer_bindings.
 *   - It is plain (listing.h). The program's own functions must not run twice.
 *   - Its rows are few.
 * In any other case, and without memory, the answer is no.
 *
 * Recording changes none of the program's values. Used under the connection's mutex. */
#ifndef DUST_EXT_CONN_RERUN_H
#define DUST_EXT_CONN_RERUN_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "vfs/file/lib.h"

/* All zeros: nothing is recorded, and it cannot be run again. */
struct rerun {
    char *sql;              /* as it was prepared */
    char *expanded;         /* with its parameters as literals */
    sqlite3_value **values; /* copies of its parameters, if any */
    int n_values;
    uint8_t *rows; /* each value as its type, its length and its bytes */
    size_t n_bytes, capacity;
    int n_columns;         /* after rerun_record */
    bool takes_text;       /* a TEXT parameter is taken as SQLite shows it */
    bool is_whole;         /* it was not reset: it has run to its end, or to an error, which the hook is not told */
    uint32_t n_operations; /* that SQLite has executed for it; while it runs, the statement's count at its start */
};

/* The query begins; stands on a row; ends or is reset. The last may run a statement. */
void rerun_begin(struct sqlite_lib *lib, struct rerun *r, sqlite3_stmt *stmt);
void rerun_row(struct sqlite_lib *lib, struct rerun *r, sqlite3_stmt *stmt);
void rerun_end(struct sqlite_lib *lib, struct rerun *r, sqlite3_stmt *stmt);

/* Frees what is recorded. */
void rerun_forget(struct sqlite_lib *lib, struct rerun *r);

/* The statement to run, with its parameters bound, or NULL. It reads no table. The caller finalizes it. */
sqlite3_stmt *rerun_prepare(struct sqlite_lib *lib, sqlite3 *db, const struct rerun *r);

/* Binds the query's parameters to another statement with its text. False: one of them is not known exactly. */
bool rerun_bind(struct sqlite_lib *lib, sqlite3_stmt *stmt, const struct rerun *r);

/* The hash of the program that this connection compiles for the query and its parameters, as by listing_portable_hash. */
uint64_t rerun_listing(struct sqlite_lib *lib, sqlite3 *db, const struct rerun *r);

/* Runs such a statement to its end, records its rows as the query's, and resets it. False: it has failed, or has too many. */
bool rerun_record(struct sqlite_lib *lib, struct rerun *r, sqlite3_stmt *stmt);

/* Is the statement's row among those that rerun_record has recorded, from byte *at on? Then *at moves past it. */
bool rerun_find_row(struct sqlite_lib *lib, const struct rerun *r, size_t *at, sqlite3_stmt *stmt);

/* Runs such a statement as far as the program did, and resets it. False if a row differs, or there is an error. Otherwise
 * *n_operations gets what the run took. */
bool rerun_gives_same_rows(struct sqlite_lib *lib, const struct rerun *r, sqlite3_stmt *stmt, uint32_t *n_operations);

#endif
