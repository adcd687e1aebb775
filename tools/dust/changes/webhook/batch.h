/* batch - reads whole transactions from the feed into the body of a request, in the form of rqlite's change data capture:
 *
 *     {"node_id":"7","payload":[{"index":12,"commit_timestamp":1767225600000,"events":[…]},…]}
 *
 * One thread. */
#ifndef DUST_TOOLS_CHANGES_WEBHOOK_BATCH_H
#define DUST_TOOLS_CHANGES_WEBHOOK_BATCH_H

#include "tools/dust/changes/feed/reader.h"
#include "tools/dust/changes/webhook/body.h"

struct batch_request {
    const char *path; /* of the member's first database */
    uint64_t member;
    struct feed_cursor after;
    uint64_t size; /* no further transaction is added once the body has so many bytes */
    bool may_skip; /* what the feed lacks becomes an event with an error, instead of DUST_STALE */

    bool (*is_cancelled)(const void *user);
    const void *user;

    uint64_t limit; /* only a body with one message may be larger */
};

/* Begins as zeros but for body.dir. */
struct batch {
    struct body body;
    unsigned n;       /* messages */
    uint64_t first;   /* the index of the first of them */
    uint64_t index;   /* it stands for the log up to here, even if it has no message */
    uint64_t time_us; /* of its first commit; 0: not known */
    uint64_t gap_end; /* the transactions up to here are missing, or only their sum is there; 0: none are */

    uint64_t index_at, index_end, events_at; /* where in the body the first message has its index and its first event */

    struct feed_reader *reader; /* it goes on after `index` */
};

/* Replaces the batch. It waits at most `wait_ms` for a first transaction. Errors are as for feed_reader_next, and leave the
 * batch empty; also DUST_INTERRUPTED. */
int batch_fill(struct batch *b, const struct batch_request *r, unsigned wait_ms, struct err *e);

/* Replaces the batch with one message that has this event, and the index r->after. */
int batch_announce(struct batch *b, const struct batch_request *r, const char *event, struct err *e);

void batch_free(struct batch *b);

#endif
