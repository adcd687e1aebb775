/* parts - cuts a batch of one message into several requests, between its events. One thread.
 *
 *     {"index":11.00420,"transaction":12,"part":1,"offset":0,"more":true,…,"events":[…]}
 *     {"index":12,"transaction":12,"part":2,"offset":420,"more":false,…,"events":[…]}
 *
 * Receivers drop a message whose index they have had, so only the last part has the transaction's index. Each of the others has
 * the one before it, with the number of the events up to the part's end as a fraction.
 *
 * Invariant: a part with an index that is not above an earlier one has no new event, wherever another member makes its cuts.
 *
 * Failure cases
 *   - The sender changes: the next one begins at the first event.
 *   - The receiver takes only whole numbers: all parts get the transaction's index, and the first an event with an error.
 *   - One row is too large: an event with an error stands for it. */
#ifndef DUST_TOOLS_CHANGES_WEBHOOK_PARTS_H
#define DUST_TOOLS_CHANGES_WEBHOOK_PARTS_H

#include "tools/changes/webhook/batch.h"

/* Begins as zeros but for body.dir. */
struct parts {
    struct body body; /* of the present part */
    uint64_t n;       /* its events */
    uint64_t len;     /* of those, in the batch */
    bool omits_row;   /* the next event is to be replaced; parts_cut takes that back if it is no row */
    bool has_whole_index;

    uint64_t total;                      /* the message's events; 0: not counted yet */
    uint64_t done, done_len, done_parts; /* what the receiver has accepted */
};

/* Makes the next part: at least one event, and no more than fit into r->limit. DUST_INTERRUPTED. */
int parts_cut(struct parts *p, const struct batch *b, const struct batch_request *r, struct err *e);

/* The present part was accepted. Returns true if it was the last. */
bool parts_advance(struct parts *p);

/* For another message. */
void parts_clear(struct parts *p);

#endif
