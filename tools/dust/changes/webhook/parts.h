/* parts - cuts a batch of one message into several requests, between its events. One thread.
 *
 *     {"index":11.001,"transaction":12,"part":1,"offset":0,"more":true,…,"events":[{…}]}
 *     {"index":12,"transaction":12,"part":420,"offset":419,"more":false,…,"events":[{…}]}
 *
 * Each event becomes a message of its own, a part, and a request has as many parts as fit. Receivers drop a message whose index
 * they have had, so only the last part has the transaction's index. Each of the others has the one before it, with the number of
 * its event as a fraction.
 *
 * Invariant: an event's index does not depend on the size of the requests, so it is the same from every member.
 *
 * Failure cases
 *   - The sender changes: the next one begins at the first event.
 *   - The receiver takes only whole numbers: a request is one part with many events. All parts get the transaction's index, and
 *     the first an event with an error.
 *   - One row is too large: an event with an error stands for it. */
#ifndef DUST_TOOLS_CHANGES_WEBHOOK_PARTS_H
#define DUST_TOOLS_CHANGES_WEBHOOK_PARTS_H

#include "tools/dust/changes/webhook/batch.h"

/* Begins as zeros but for body.dir. */
struct parts {
    struct body body; /* of the present request */
    uint64_t n;       /* its events */
    uint64_t len;     /* of those, in the batch */
    bool omits_row;   /* the next event is to be replaced; parts_cut takes that back if it is no row */
    bool has_whole_index;

    uint64_t total;                         /* the message's events; 0: not counted yet */
    uint64_t done, done_len, done_requests; /* what the receiver has accepted */
};

/* Makes the next request: at least one event, and no more than fit into r->limit. DUST_INTERRUPTED. */
int parts_cut(struct parts *p, const struct batch *b, const struct batch_request *r, struct err *e);

/* The present request was accepted. Returns true if it was the last. */
bool parts_advance(struct parts *p);

/* For another message. */
void parts_clear(struct parts *p);

#endif
