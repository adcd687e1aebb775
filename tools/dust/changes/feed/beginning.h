/* beginning - from which index on a feed owes its consumers every transaction, and whether its first copy has passed over any.
 *
 *   movable ──the databases are pinned, or feed_start returns──▶ fixed
 *
 * The index is the member's at the feed's very first start in this cluster. It is stored at once, outside the store, so it outlasts
 * a kill and a damaged store. While it is movable, the host has let nobody in yet. It then moves on to the pinned versions, so that
 * the writes of other members in that moment cause no gap.
 *
 * Invariant: every transaction after the index has an event, or lies in an event for a gap, until that is removed as too old.
 *
 * Failure cases
 *   - Another process writes through this member before the databases are pinned: the index does not move.
 *   - The member cannot name its index, or gets another cluster later: the feed owes that cluster's whole log.
 *   - The log cannot be searched: that counts as a gap. */
#ifndef DUST_TOOLS_CHANGES_FEED_BEGINNING_H
#define DUST_TOOLS_CHANGES_FEED_BEGINNING_H

#include <pthread.h>

#include "tools/dust/changes/feed/follower.h"
#include "tools/dust/changes/feed/state.h"

/* Begins as zeros but for the first two fields. */
struct beginning {
    struct feed_state *state;
    pthread_mutex_t mutex;

    struct feed_cursor asked; /* the member's index when this process started the feed; all zeros: not known */
    uint64_t time_us;         /* of that */
    uint64_t member;
    uint64_t resumed; /* how far an earlier process has brought the feed */
    bool lacks_copies;
    atomic_bool is_movable;
};

/* Notes the member's present index. Call it before the feed's threads start. */
void beginning_note(struct beginning *b, const struct archiver_options *member);

/* For the following thread: it has opened the store, and it has pinned the versions up to the index `end`. */
void beginning_note_store(struct beginning *b, const struct follower *f);
void beginning_note_pins(struct beginning *b, struct follower *f, uint64_t end);

/* Returns the cursor after which this process's commits lie, or all zeros if that is not known. */
struct feed_cursor beginning_fix(struct beginning *b);

/* Gives a feed whose first copies are complete its floor and, if they have passed over a transaction, the event for that. */
int beginning_complete(struct beginning *b, struct follower *f, struct err *e);

#endif
