/* size_limit - learns how large a request the receiver takes. One thread.
 *
 * Only status 413 says that a request was too large. A proxy may instead close the connection or let it hang, and a framework may
 * answer with a general error. Those are also what a receiver does that is just failing, so a smaller request is only a trial: if
 * even a small one fails, the size was not the cause. A limit is forgotten after some minutes, because it may have been raised. */
#ifndef DUST_TOOLS_CHANGES_WEBHOOK_SIZE_LIMIT_H
#define DUST_TOOLS_CHANGES_WEBHOOK_SIZE_LIMIT_H

#include <stdbool.h>
#include <stdint.h>

#define STATUS_TOO_LARGE 413u
#define SMALL_REQUEST 1024u /* no limit is taken to be lower */

/* Begins as zeros. */
struct size_limit {
    uint64_t bytes;  /* 0: none */
    uint64_t proven; /* what it was when a request was last accepted */
    uint64_t lowered_ms;
    bool is_suspect;        /* a large request has failed, and none has been accepted since */
    bool refuses_fractions; /* in an index (parts.h) */
};

static inline uint64_t size_limit_bytes(const struct size_limit *l)
{
    return l->bytes != 0 ? l->bytes : UINT64_MAX;
}

/* Call it between two messages. */
void size_limit_expire(struct size_limit *l);

enum size_verdict {
    SIZE_KEPT,
    SIZE_LOWERED,
    SIZE_NOT_THE_CAUSE, /* the trial is given up */
};

/* `cause` is as in a post_request. `can_shrink`: the request may have had more than one event. */
enum size_verdict size_limit_note_failure(struct size_limit *l, uint64_t size, uint32_t cause, bool can_shrink);
void size_limit_note_success(struct size_limit *l);

#endif
