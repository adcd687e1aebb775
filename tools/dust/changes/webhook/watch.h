/* watch - publishes how this member's webhook is (feed/feed_status.h). One thread.
 *
 * Every member with a webhook measures the lag in its own feed, so that is known also while none of them sends. */
#ifndef DUST_TOOLS_CHANGES_WEBHOOK_WATCH_H
#define DUST_TOOLS_CHANGES_WEBHOOK_WATCH_H

#include "tools/dust/changes/feed/feed_status.h"
#include "tools/dust/changes/webhook/election.h"

/* Begins as zeros but for the path. */
struct watch {
    const char *path; /* of the member's first database */
    struct feed_status status;
    uint64_t reported_ms;
    uint64_t waiting_ms; /* since when changes have been seen to wait; 0: none do */
    uint64_t lost_ms;    /* when changes were last left out; 0: never */

    uint64_t failing_ms; /* since when this member's requests have failed; 0: they do not */
    uint64_t failed_at;  /* what had been delivered then */
    uint32_t cause;
    char problem[ERR_TEXT_MAX];
};

/* Call it many times a second. */
void watch_tick(struct watch *w, const struct election *el);

/* `cause` is as in an http_client_request. */
void watch_note_failure(struct watch *w, const struct election *el, uint32_t cause, const struct err *e);
void watch_note_success(struct watch *w);
void watch_note_loss(struct watch *w);

#endif
