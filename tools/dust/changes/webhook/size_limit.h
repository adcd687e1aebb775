/* size_limit - learns how large a request the receiver takes. One thread.
 *
 * Only status 413 says that a request was too large. A proxy may instead close the connection or let it hang, and a framework may
 * answer with a general error. Those are also what a receiver does that is just failing, so a smaller request is only a trial: if
 * even a small one fails, the size was not the cause. A limit is forgotten after some minutes, because it may have been raised.
 *
 * A trial is no reason to split a transaction: the receiver may recover just then, and another member would send the same rows
 * whole, under another index. So probes without rows have to show first that its size is refused. They cannot show that a receiver
 * fails at the number of rows, so a transaction that has failed for minutes gets one trial anyway. */
#ifndef DUST_TOOLS_CHANGES_WEBHOOK_SIZE_LIMIT_H
#define DUST_TOOLS_CHANGES_WEBHOOK_SIZE_LIMIT_H

#include <stdbool.h>
#include <stdint.h>

#define STATUS_TOO_LARGE 413u
#define SMALL_REQUEST 1024u /* no limit is taken to be lower */
#define PROBE_ACCEPTED 200u

/* Begins as zeros. */
struct size_limit {
    uint64_t bytes;  /* 0: none */
    uint64_t proven; /* what it was when a request was last accepted */
    uint64_t lowered_ms;
    uint64_t refused;       /* a transaction of at least this size is split; 0: none is */
    uint64_t suspect_ms;    /* since when requests have failed in a way that may be about size; 0: they have not */
    bool refuses_fractions; /* in an index (parts.h) */
};

static inline uint64_t size_limit_bytes(const struct size_limit *l)
{
    return l->bytes != 0 ? l->bytes : UINT64_MAX;
}

static inline bool size_limit_must_split(const struct size_limit *l, uint64_t size)
{
    return l->refused != 0 && size >= l->refused;
}

/* Call it between two messages. */
void size_limit_expire(struct size_limit *l);

enum size_verdict {
    SIZE_KEPT,
    SIZE_LOWERED,
    SIZE_NOT_THE_CAUSE, /* the trial is given up */
};

/* `cause` is as in an http_client_request. `can_shrink`: the request may have had more than one event. */
enum size_verdict size_limit_note_failure(struct size_limit *l, uint64_t size, uint32_t cause, bool can_shrink);

/* Sends a request without messages, padded to at least `size` bytes. Returns PROBE_ACCEPTED, or the cause of the failure. */
typedef uint32_t (*size_probe)(void *user, uint64_t size);

/* As size_limit_note_failure, for a request that was one whole transaction. SIZE_LOWERED: it is to be split. */
enum size_verdict size_limit_note_whole_failure(
    struct size_limit *l, uint64_t size, uint32_t cause, size_probe probe, void *user);

void size_limit_note_success(struct size_limit *l);

#endif
