/* writer - runs a request that may write, to its commit, and collects the results.
 *
 * States:
 *
 *   none     No transaction is open. Everything before the current statement is settled.
 *   ours     The writer has begun a transaction. With `transaction` it covers the request. Without, it covers a run of
 *            statements that would each commit by themselves, and a savepoint undoes one that fails. It is committed
 *            early before a statement that cannot be part of it: VACUUM, a PRAGMA that changes a setting, the client's
 *            own BEGIN, or one that has rolled the whole transaction back.
 *   theirs   The client's SQL has begun a transaction.
 *
 * A request that inserts one row, and does nothing else, is first tried without any of this.
 *
 * Invariants:
 * - The results before the last place in state `none` are final. Those after it are provisional: they are dropped if
 *   the transaction fails, and it runs again from that place if patience.h says so.
 * - It never waits for the client. The results are sent afterwards.
 * - It leaves no transaction open.
 *
 * Failure cases:
 * - A statement fails: its item gets the error, and the item's other statements are skipped. With `transaction`, the
 *   request is rolled back and ends there. As in rqlite, the earlier results stay. With `bails`, the request ends
 *   there too: the client's own transaction is rolled back, and the statements before it are committed.
 * - The client's own transaction is rolled back by an error, or is left open: all its items get an error, and the
 *   request ends with one.
 * - A commit fails for good, its outcome stays unknown, the client goes away or the results cannot be stored: the
 *   request ends with an error, and with only its final results. */
#ifndef DUST_TOOLS_HTTP_WRITER_H
#define DUST_TOOLS_HTTP_WRITER_H

#include "tools/dust/http/sql/body.h"
#include "tools/dust/http/sql/patience.h"
#include "tools/dust/http/sql/rows.h"

struct write_job {
    struct patience patience; /* it has the session, which is a SESSION_WRITE at LEVEL_CURRENT */
    const struct item *items;
    size_t n_items;
    unsigned n_requests; /* that the items come from, if they are several */
    uint64_t statement_ms;
    bool transaction;
    bool bails; /* no statement runs after one that has failed */

    struct shape shape;
    bool shows_reads, shows_returning; /* otherwise these are answered like any write */
    struct output *out;                /* gets the results as elements of an open array */
    struct spool *spool;               /* gets the output's bytes whenever it is full; NULL drops them */

    /* Set by writer_run. */
    char error[HTTP_ERROR_MAX]; /* of the request as a whole, or "" */
    bool has_committed;         /* at least a part of the request has */
};

void writer_run(struct write_job *job);

/* Right after BEGIN IMMEDIATE: records in the log that so many requests share the transaction, if they are several.
 * `dust undo` would otherwise take them for one. */
void writer_mark_batch(sqlite3 *db, unsigned n_requests);

#endif
