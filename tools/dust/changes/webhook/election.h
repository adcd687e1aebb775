/* election - decides which member sends to the webhook, and tells all members how far it has come. One thread. */
#ifndef DUST_TOOLS_CHANGES_WEBHOOK_ELECTION_H
#define DUST_TOOLS_CHANGES_WEBHOOK_ELECTION_H

#include "ext/sql/lock_claim.h"
#include "tools/dust/changes/feed/state.h"
#include "tools/dust/changes/format/cursor.h"
#include "tools/dust/common/member_file.h"

#define ELECTION_LOOK_MS 100u

/* How a member takes part. */
enum candidacy {
    CANDIDACY_READY,
    CANDIDACY_FAILING, /* it could not deliver: it takes the lock if no ready member does */
    CANDIDACY_GAP,     /* its feed lacks changes that were not delivered: it takes the lock if no other member does */
    CANDIDACY_NONE,    /* its feed cannot go on */
};

struct election {
    struct lock_claim claim;
    struct feed_state *state;
    uint32_t cluster;
    uint64_t start;     /* a new webhook begins after this index */
    uint64_t delivered; /* the receiver has every transaction up to here; 0: not known */
    bool is_restored;   /* the cluster was begun on restored data */
    bool had_sender;    /* another member has held the lock */

    uint64_t shared_ms, answered_ms; /* of the last round, and of the first that a majority had answered */
    uint64_t free_ms;                /* since when nobody has held the lock; 0: somebody does */

    uint64_t gap_end; /* with CANDIDACY_GAP: this member keeps the changes after this index */
    bool has_shortest_gap;

    uint64_t renewed_ms;
    enum claim_news news;
    bool is_last_resort; /* every other member has had the time to take the lock, and has not */
};

/* `start` is where this member would begin a new webhook, unless it has had one before. Close it even if this fails. */
int election_open(struct election *el, const char *path, struct feed_cursor start, bool is_restored, struct err *e);
void election_close(struct election *el);

static inline uint64_t election_position(const struct election *el)
{
    return el->delivered != 0 ? el->delivered : el->start;
}

/* Call it every ELECTION_LOOK_MS. DUST_OK: this member holds the lock. If `delivered` is still 0, the receiver first has to be
 * told that the webhook begins again at `start`. Otherwise as claim_try. */
int election_try(struct election *el, enum candidacy candidacy, struct err *e);

/* Renews the lock when that is due. False: this member must not send any more. Call it many times a second. */
bool election_keep(struct election *el);

void election_note_delivered(struct election *el, uint64_t index);

/* Has another member, whose feed is no worse, waited for the lock since this one took it? */
bool election_has_rival(struct election *el);

/* If it does not release the lock, the others have to wait until the lease has run out. */
void election_resign(struct election *el, bool releases);

#endif
