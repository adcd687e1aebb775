/* read_index - decide whether a read may go ahead at its consistency level. The protocol is described at the top of
 * read_index.c. Event loop thread only, unless a comment says otherwise. */
#ifndef DUST_RAFT_REPLICATION_READ_INDEX_H
#define DUST_RAFT_REPLICATION_READ_INDEX_H

#include <raft.h>
#include <stdint.h>

#include "raft/core/jobs.h"
#include "raft/net/wire.h"

/* Allocate the state. NULL: out of memory. */
struct read_index *read_index_new(void);

/* Choose a random first round number. libsodium has to be initialized. */
void read_index_init(struct node *n);

/* Free the lists of requesters. */
void read_index_deinit(struct node *n);

/* ---- SQL threads ---- */

/* replicator.confirm_read (vfs/db/replicator.h); `ctx` is the replica. Waits at most timeout_ms. */
int read_index_confirm(void *ctx, int request, uint32_t freshness_ms, uint32_t timeout_ms, struct err *e);

/* Wait until this member has applied everything that was committed before the call. DUST_NOLEADER: no leader confirmed
 * the index in time. DUST_BUSY: this member did not reach it in time. */
int read_index_catch_up(struct replica *r, uint32_t timeout_ms, struct err *e);

/* The same, and *index gets the index that was waited for. If `grant` is not 0, that grant of the write lock
 * (turn_grant_of) is passed on once the leader is certain to answer before it proposes anything later. */
int read_index_catch_up_passing(struct replica *r, uint64_t grant, uint64_t *index, uint32_t timeout_ms, struct err *e);

/* ---- linearizable reads ---- */

/* The job of a call (core/jobs.h), whose arguments are `grant` and the replica's id. Its answer is the index to apply
 * before reading, or DUST_NOLEADER at the deadline. */
void read_index_run(struct node *n, struct job *job);

/* On the leader: a round for a member's request for a read lease. Only success is answered, by the event
 * lease_confirmed. */
void read_index_confirm_lease(struct node *n, raft_id id, uint64_t request);

/* RPC_READ_INDEX, RPC_READ_INDEX_REPLY, RPC_CONFIRM_LEADER or RPC_LEADER_CONFIRMED has arrived. */
void read_index_received(struct node *n, const struct wire_head *from, const struct note *note);

/* Start a round if a reader waits for one. Call before the event loop sleeps. */
void read_index_poll(struct node *n);

/* Answer the calls whose deadline has passed, and resend the round's messages. */
void read_index_tick(struct node *n);

/* Answer every call of this member with this error. */
void read_index_fail(struct node *n, int code, const char *text);

/* ---- freshness ---- */

/* The leader has reported its commit index. It sent the report after this member's clock showed echo_ms, and at most
 * age_ms before that it knew for certain that it was still the leader. */
void read_index_leader_heard(struct node *n, raft_index commit, uint64_t echo_ms, uint64_t age_ms);

/* What this member has loaded from disk was not found to differ from the majority's. Only `stale` reads go ahead
 * before that. */
void read_index_compared(struct node *n);

/* More entries have been applied. */
void read_index_applied(struct node *n);

#endif
