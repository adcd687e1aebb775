/* watch - tells the member how its webhook is (raft/health/feeds.h). One thread.
 *
 * Every member with a webhook measures the lag in its own feed, so that is known also while none of them sends. */
#ifndef DUST_TOOLS_CHANGES_WEBHOOK_WATCH_H
#define DUST_TOOLS_CHANGES_WEBHOOK_WATCH_H

#include "tools/changes/webhook/election.h"

/* Begins as zeros but for the path. */
struct watch {
    const char *path; /* of the member's first database */
    uint64_t reported_ms;
    uint64_t waiting_ms; /* since when changes have been seen to wait; 0: none do */
    uint64_t lost_ms;    /* when changes were last left out; 0: never */

    uint64_t failing_ms; /* since when this member's requests have failed; 0: they do not */
    uint64_t failed_at;  /* what had been delivered then */
    uint32_t cause;
    char problem[FEED_TEXT_SIZE];
};

/* Call it many times a second. */
void watch_tick(struct watch *w, const struct election *el);

/* The webhook ends. */
void watch_finish(const struct election *el);

/* `cause` is as in an http_client_request. */
void watch_note_failure(struct watch *w, const struct election *el, uint32_t cause, const struct err *e);
void watch_note_success(struct watch *w);
void watch_note_loss(struct watch *w);

#endif
