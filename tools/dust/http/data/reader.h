/* reader - answers a request that only reads, as fast as the client takes the response.
 *
 * Invariants:
 * - Its session cannot write, and it holds no lock that a writer needs.
 * - All statements see one snapshot, unless the level is stale and the client has not asked for a transaction. The
 *   snapshot is taken before the first byte is sent, so that a refusal can still have a status of its own.
 * - The response is valid JSON. A statement that fails after some of its rows were sent gets an `error` after them.
 * - Time spent waiting for the client does not count towards a statement's limit. */
#ifndef DUST_TOOLS_HTTP_READER_H
#define DUST_TOOLS_HTTP_READER_H

#include "tools/dust/http/sql/body.h"
#include "tools/dust/http/sql/rows.h"
#include "tools/dust/http/sql/session.h"

struct read_options {
    struct shape shape;
    enum level level;
    uint64_t freshness_ms;
    uint64_t statement_ms;
    uint64_t confirm_ms; /* how long to try for a linearizable snapshot while a leader is known */
    bool transaction, raft_index;
    bool errors_have_rows; /* a failed statement gets "rows":[] */
};

/* Replies, and takes over the body. */
void reader_reply(struct http_request *r, struct body *body, const struct read_options *options);

#endif
