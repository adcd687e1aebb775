/* runner - runs the requests of a pipeline in order, and runs a part of them again if its transaction aborts.
 *
 * A stream's transaction is in one of these states:
 *
 *   none        Everything before the present statement is settled.
 *   new         It has begun in this HTTP request, so the client has seen none of its results.
 *   inherited   It has begun in an earlier one.
 *   lost        It is gone, but the client has not ended it. Every statement fails, until ROLLBACK, COMMIT or BEGIN.
 *
 * Invariants:
 * - Only a statement outside a transaction, or a new transaction, runs again, and only if it has certainly aborted (patience.h). Its
 *   earlier results are dropped. So nothing is applied twice, and no result that a client has seen is replaced.
 * - A statement that the client means for a transaction never runs outside one. The exception is plain SQLite's: in version 3,
 *   where a client can ask, autocommit resumes after ON CONFLICT ROLLBACK.
 *
 * Failure cases:
 * - The write lock is busy: the statement waits for up to PATIENCE_MS, also in an inherited transaction.
 * - An inherited transaction aborts, or there is no leader for the time of an election: it is lost.
 * - An inherited transaction has kept another writer waiting for too long (held.h): it is lost, unless it ends now.
 * - BEGIN fails: the transaction counts as lost for the rest of the HTTP request.
 * - The client goes away, or the server stops: the transaction is rolled back, and all further statements fail. */
#ifndef DUST_TOOLS_HTTP_LIBSQL_RUNNER_H
#define DUST_TOOLS_HTTP_LIBSQL_RUNNER_H

#include "tools/dust/http/libsql/execution.h"

struct run_options {
    bool client_sees_autocommit;

    /* If it has a code, every statement fails with it, and none runs. */
    struct failure refusal;
};

/* Writes all results to x->answer. x->session may stay set, and may have a transaction. */
void runner_run(struct execution *x, struct run_options *options);

#endif
