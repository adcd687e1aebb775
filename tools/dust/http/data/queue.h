/* queue - writes that are acknowledged before they are committed, and are then committed in batches by one thread.
 * Each database has its own queue.
 *
 *   waiting ──the thread takes it──▶ being written ──▶ written, or failed
 *
 * Invariants:
 * - Requests are written in the order of their sequence numbers, and each at most once.
 * - Requests share a session and a transaction only if they do nothing but change rows, and need no transaction of
 *   their own. So none can leave a setting or an open transaction to the next.
 * - It holds at most QUEUE_REQUESTS_MAX requests, and at most QUEUE_BYTES_MAX unless it holds only one.
 *
 * Failure cases:
 * - There is no leader, or the member cannot write: the thread keeps trying (patience.h).
 * - The member is told to leave: it waits until the queue is empty, and new requests are refused meanwhile.
 * - The database is dropped: its requests fail, and the log says how many.
 * - A statement fails: as in rqlite, nobody is told.
 * - A commit's outcome cannot be told, or the server stops and the write lock stays taken: the log says how many
 *   requests may be lost, and clients that wait get the error.
 * - The process is killed, or is stopped while there is no leader, which the command does not wait for: the queue is
 *   lost. After a stop, the command reports `unwritten` (module.h), which also keeps what failed during the stop. */
#ifndef DUST_TOOLS_HTTP_QUEUE_H
#define DUST_TOOLS_HTTP_QUEUE_H

#include "tools/dust/http/core/server.h"
#include "tools/dust/http/sql/body.h"

#define QUEUE_REQUESTS_MAX 1024u
#define QUEUE_BYTES_MAX ((size_t)64 << 20)

enum queue_answer {
    QUEUE_ACCEPTED, /* and written, if the caller has waited */
    QUEUE_FAILED,   /* the caller has waited, and `error` says why it was not written */
    QUEUE_TIMED_OUT,
    QUEUE_FULL,
    QUEUE_STOPPED,
};

struct queue_options {
    bool transaction;
    uint64_t statement_ms;
    uint64_t wait_ms; /* for the commit; 0 if the caller does not wait */
};

struct queue_receipt {
    uint64_t sequence_number;
    char error[HTTP_ERROR_MAX];
};

/* NULL if there is no memory or no thread. */
struct queue *queue_new(struct http_database *d);

/* Refuses anything further, and starts the time limit for writing what is queued. NULL is fine, here and below. */
void queue_begin_stop(struct queue *q);

/* The same, if it has not been done, and waits until the queue is empty. */
void queue_stop(struct queue *q);

/* It must have been stopped, and no request may be using it. */
void queue_free(struct queue *q);

/* Takes over the body, unless the answer is QUEUE_FULL or QUEUE_STOPPED. */
enum queue_answer queue_add(
    struct queue *q, struct body *body, struct queue_options options, struct queue_receipt *receipt);

/* The sequence number of the last request that was written. Until there is one, it is 0 for the first database. For
 * another it is the last number given out before this queue was made, because that database may have had a queue before.
 */
uint64_t queue_last_written(struct queue *q);

unsigned queue_length(struct queue *q);

#endif
