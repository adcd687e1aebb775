/* execution - runs one statement of a stream, once. runner.h decides what follows from a failure.
 *
 * Invariants:
 * - The session is taken at the first statement that needs one, and has the stream's settings before any runs.
 * - Outside a transaction, a statement that changes rows runs in one of its own. So its count of rows holds even if the
 *   commit's outcome has to be asked for, and it can be undone if its rows cannot be stored.
 * - A statement that may leave something in the session runs only once the stream has a place in held.h.
 * - DROP TABLE sets off no foreign key, as in plain SQLite, unless the stream has turned foreign keys on itself. Tools rebuild a
 *   table after a PRAGMA foreign_keys=OFF that they have sent on another stream, or within a transaction.
 *
 * Failure cases:
 * - A commit's outcome is unknown: it is asked for. If that does not help, the code is OUTCOME_UNKNOWN. */
#ifndef DUST_TOOLS_HTTP_LIBSQL_EXECUTION_H
#define DUST_TOOLS_HTTP_LIBSQL_EXECUTION_H

#include "tools/dust/http/libsql/answer.h"
#include "tools/dust/http/libsql/held.h"
#include "tools/dust/http/libsql/stream.h"
#include "tools/dust/http/sql/patience.h"
#include "tools/dust/http/sql/script.h"

/* One HTTP request on a stream. All zeros, except for the first four. */
struct execution {
    struct http_request *request;
    struct held_streams *held_streams;
    struct pipeline *pipeline;
    struct sql_stream *stream;

    struct held *held;        /* the stream's place, or NULL */
    struct session *session;  /* or NULL */
    bool lacks_settings;      /* the session does */
    bool had_unknown_outcome; /* the session has */
    struct patience patience;
    struct answer answer;
    struct failure failure; /* of the last statement */
};

/* Both return false, with x->failure, if they fail. They may have written a part of the result. */

/* Runs the script's next statement, and moves past it. For a step, that must be its only statement, and its result is written
 * under this index. For a sequence, `step` is NULL. */
bool execution_run(struct execution *x, struct script *script, const struct step *step, size_t index);

bool execution_describe(struct execution *x, struct script *script);

bool execution_is_in_transaction(const struct execution *x);
bool execution_has_temporary_objects(const struct execution *x);

void execution_roll_back(struct execution *x);

#endif
