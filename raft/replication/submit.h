/* submit - this member's transactions on one database, from when they are staged until they are applied or aborted.
 * The protocol is described at the top of submit.c. Event loop thread only, unless a comment says otherwise. */
#ifndef DUST_RAFT_REPLICATION_SUBMIT_H
#define DUST_RAFT_REPLICATION_SUBMIT_H

#include <raft.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "raft/net/wire.h"
#include "vfs/db/replicator.h"

/* Why the outcome of a transaction in flight is unknown after a snapshot transfer. */
#define SNAPSHOT_TRANSFER_TEXT "this member was brought up to date from another member while the commit was pending"

struct replica;

/* Allocate the state. NULL: out of memory. */
struct submit *submit_new(void);

/* The Raft state, the term or the leader has changed. */
void submit_leader_changed(struct replica *r);

/* Resend what has made no progress. */
void submit_tick(struct replica *r);

/* replicator.submit and replicator.room (vfs/db/replicator.h); `ctx` is the replica. SQL threads. */
void submit_from_sql(void *ctx, struct sealed *sealed, const struct version *v, struct commit *commit);
size_t submit_request_size(void);

/* As submit_from_sql, for another member's transaction of one chunk that is proposed already (uncommitted.c). */
void submit_take_over(struct replica *r, struct sealed *sealed, const struct version *v, struct commit *commit);

/* How many transactions are submitted and not yet answered. Any thread. */
unsigned submit_count(const struct replica *r);

/* Is this one of the transactions that wait to be applied? */
bool submit_is_in_flight(const struct replica *r, const struct vid *id);

/* Send the chunks that have not been sent yet, as far as the window allows. */
void submit_pump(struct replica *r);

/* Send everything again, because there is a new leader. */
void submit_again(struct replica *r);

/* RPC_SUBMIT_REFUSED has arrived. */
void submit_refused(struct replica *r, const struct note *note);

/* One chunk of a transaction, from any member, has been applied. */
void submit_applied(struct replica *r, const struct vid *id, uint32_t part, bool last);

/* Wake the writers of the transactions that have been applied, and that the holders of read leases show. */
void submit_answer(struct replica *r);

/* Is any left, which only waits for those holders? */
bool submit_awaits_holders(const struct replica *r);

/* The event loop has ended: sleep until their leases have expired, and wake those writers too. */
void submit_answer_all(struct replica *r);

/* A snapshot transfer has moved the head: answer the transactions that it is known to include. */
void submit_settled(struct replica *r);

/* Answer every transaction in flight: as aborted, or with this error. */
void submit_void(struct replica *r);
void submit_fail(struct replica *r, int code, const char *text);

/* For how long the oldest transaction has been in flight; 0 if there is none. Event loop thread only. */
uint64_t submit_longest_wait_ms(const struct replica *r);

#endif
