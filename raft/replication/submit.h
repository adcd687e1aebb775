/* submit - transactions from the moment they are staged until they are applied or aborted: on the member that wrote
 * them, and on the leader that proposes them. The protocol is described at the top of submit.c. Event loop thread only,
 * unless a comment says otherwise. */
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

struct node;

/* Allocate the state. NULL: out of memory. */
struct submit *submit_new(void);

/* Free the entries that were collected and not proposed. */
void submit_deinit(struct node *n);

/* The Raft state, the term or the leader has changed. */
void submit_leader_changed(struct node *n);

/* Resend what has made no progress, and retry a new leader's barrier. */
void submit_tick(struct node *n);

/* ---- on the member that wrote the transaction ---- */

/* replicator.submit and replicator.room (vfs/db/replicator.h); `ctx` is the node. SQL threads. */
void submit_from_sql(void *ctx, struct sealed *sealed, const struct version *v, struct commit *commit);
size_t submit_request_size(void);

/* How many transactions are submitted and not yet answered. Any thread. */
unsigned submit_count(const struct node *n);

/* Is this one of the transactions that wait to be applied? */
bool submit_is_in_flight(const struct node *n, const struct vid *id);

/* Send the chunks that have not been sent yet, as far as the window allows. */
void submit_pump(struct node *n);

/* Send everything again, because there is a new leader. */
void submit_again(struct node *n);

/* RPC_SUBMIT_REFUSED has arrived. */
void submit_refused(struct node *n, const struct note *note);

/* One chunk of a transaction, from any member, has been applied. */
void submit_applied(struct node *n, const struct vid *id, uint32_t part, bool last);

/* Wake the writers of the transactions that have been applied. */
void submit_answer(struct node *n);

/* A snapshot transfer has moved the head: answer the transactions that it is known to include. */
void submit_settled(struct node *n);

/* Answer every transaction in flight: as aborted, or with this error. */
void submit_void(struct node *n);
void submit_fail(struct node *n, int code, const char *text);

/* ---- on the leader ---- */

/* RPC_SUBMIT has arrived. */
void submit_received(struct node *n, const struct wire_head *from, const struct note *note);

/* Propose the collected entries in one batch. Call before the event loop sleeps. */
void submit_look(struct node *n);

/* Has this leader applied every entry of earlier terms, so that it accepts transactions? */
bool submit_ready(const struct node *n);

/* The last transaction proposed, or the head if none is pending. The next one has to be based on it. */
const struct vid *submit_last_proposed(const struct node *n);

/* When the leader last accepted a chunk, by node_now(). */
uint64_t submit_last_taken_ms(const struct node *n);

/* The last entry that was in this member's log when it was last elected. */
struct log_position {
    raft_index index;
    raft_term term;
};
struct log_position submit_elected_after(const struct node *n);

#endif
