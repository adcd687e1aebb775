/* patience - decides whether a write goes on after a failure that is not the fault of its SQL.
 *
 * A transaction is run again only if it has certainly aborted, so no write is applied twice.
 *
 *   Failure                          A client's request                     A queued request
 *   it aborted, or the lock is busy  runs again until `timeout`             runs again
 *   there is no leader               gives up after one election's time     runs again
 *   the member cannot write          gives up                               runs again each second
 *   the database was dropped         gives up                               gives up
 *   the outcome is pending           asks again until `timeout`             asks again
 *   the outcome cannot be told       gives up                               gives up
 *
 * When the server stops, a client's request gives up at once, and a queued one at its deadline. */
#ifndef DUST_TOOLS_HTTP_PATIENCE_H
#define DUST_TOOLS_HTTP_PATIENCE_H

#include "tools/dust/http/sql/member.h"

#define PATIENCE_MS 30000u /* unless the request says otherwise */
#define OUTCOME_LOST "leadership lost while committing log"

/* All zeros, except for the first four. */
struct patience {
    struct server *server;
    struct session *session;
    const _Atomic uint64_t *deadline_ms; /* by clock_ms() */
    bool queued;

    unsigned attempts;
};

/* Returns the busy timeout. A wait for the write lock is cut into parts, between which patience_retry looks for a leader. */
int patience_lock_wait_ms(const struct patience *p);

/* For a transaction that was rolled back after SQLite's extended code `rc`. Returns true, after a pause, if it should
 * run again. Otherwise it may replace the text in `error` by a better one. */
bool patience_retry(struct patience *p, int rc, char error[HTTP_ERROR_MAX]);

/* For a commit that has failed with SQLITE_IOERR_COMMIT_ATOMIC. It never returns OUTCOME_PENDING. */
enum outcome patience_outcome(struct patience *p);

#endif
