/* feed - flow control for a follower that lacks much of the log. Event loop thread only.
 *
 * libraft sends such a follower everything at once. The network queue would drop most of it, and libraft would then
 * send all of it again. So replicate.c sends the entries from the log itself, a window at a time, while libraft
 * considers them sent. The same is done for a follower that falls behind during a large transaction, whose chunks
 * would otherwise pile up in the network queue and in that follower's memory.
 *
 *   off ──libraft sends more than a window──▶ on ──all that libraft considers sent has been sent──▶ off
 *   off ──libraft sends a large entry, and a window is unacknowledged──▶ on
 *
 * Invariant: each message is one that libraft could have sent in this term, so Raft's safety is not affected.
 *
 * Failure cases
 *   - A message is lost: the follower rejects the next one, libraft probes, and the feed is turned off.
 *   - The entries were compacted, or the term has changed: the feed is turned off. */
#ifndef DUST_RAFT_REPLICATION_FEED_H
#define DUST_RAFT_REPLICATION_FEED_H

#include <stdbool.h>
#include <stddef.h>

#include "raft/libraft/api.h"

#define FEED_WINDOW_BYTES ((size_t)8 << 20)
#define FEED_WINDOW_ENTRIES 16384u
#define FEED_LARGE_BYTES ((size_t)256 << 10)

struct feed {
    raft_term term;   /* 0: off */
    raft_index sent;  /* the last entry that was sent */
    raft_index match; /* the follower's match index when `bytes` was last brought up to date */
    size_t bytes;     /* of the entries after `match`, up to `sent` */
};

/* libraft is sending this message. Returns true if the feed is on, and sends these entries in its place. */
bool feed_takes(struct feed *f, const struct raft *r, raft_id id, const struct raft_append_entries *a);

/* Is the feed on? Turns it off if it cannot go on. */
bool feed_is_on(struct feed *f, const struct raft *r, raft_id id);

/* The next message of a feed that is on, with at most `max` entries, which are copied to `room`. It has no entries if
 * the window is full or the log ends. The caller may shorten it, and then calls feed_sent. */
struct raft_append_entries feed_next(
    struct feed *f, const struct raft *r, raft_index match, struct raft_entry *room, unsigned max);
void feed_sent(struct feed *f, const struct raft_append_entries *a);

#endif
