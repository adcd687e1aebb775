/* proposer - on the leader, puts the members' transactions into the log. The rules are at the top of proposer.c. Event
 * loop thread only. */
#ifndef DUST_RAFT_REPLICATION_PROPOSER_H
#define DUST_RAFT_REPLICATION_PROPOSER_H

#include <raft.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "raft/net/wire.h"
#include "raft/storage/envelope.h"

#define PARTS_AHEAD 8 /* chunks of a large transaction in flight at a time */

struct node;
struct replica;

/* ---- the member ---- */

/* Allocates the state. NULL: out of memory. */
struct proposer *proposer_new(void);

/* Frees the entries that were collected and not proposed. */
void proposer_deinit(struct node *n);

/* The Raft state, the term or the leader has changed. */
void proposer_leader_changed(struct node *n);

/* Retries a new leader's barrier, and cancels large transactions whose chunks have stopped coming. */
void proposer_tick(struct node *n);

/* Proposes the collected entries in one batch. Call before the event loop sleeps. */
void proposer_poll(struct node *n);

/* Are entries collected, and not proposed yet? */
bool proposer_has_batch(const struct node *n);

/* Has this leader applied every entry of earlier terms, so that it accepts transactions? */
bool proposer_ready(const struct node *n);

/* The last entry that was in this member's log when it was last elected. */
struct log_position {
    raft_index index;
    raft_term term;
};
struct log_position proposer_elected_after(const struct node *n);

/* On a ready leader: takes an entry that creates or drops a database for the log. False: try again. */
bool proposer_offer_change(struct node *n, const struct envelope *v);

/* On a ready leader: the kinds of the entries that it has taken and not applied yet, as bits 1 << kind. */
unsigned proposer_pending_kinds(struct node *n);

/* ---- one database ---- */

/* The state for a replica of this database, which is the first or in the catalog, until it is let go. NULL: out of
 * memory. */
struct sequence *proposer_hold(struct node *n, uint64_t database);
void proposer_let_go(struct sequence *q);

/* Takes a copy of one chunk for the log. False: it is refused. */
bool proposer_offer(struct node *n, uint64_t database, const void *data, size_t len);

/* If that was the last refusal's reason: an applied index by which the transaction had lost its named lock. Else 0. */
raft_index proposer_fenced_index(const struct replica *r, const struct vid *id);

/* The replica has caught up with the log. */
void proposer_replayed(struct replica *r);

/* RPC_SUBMIT has arrived. */
void proposer_received(struct node *n, const struct wire_head *from, const struct note *note);

/* Was the last chunk that was accepted one of this transaction? */
bool proposer_is_receiving(const struct replica *r, const struct vid *id);

/* The last transaction proposed, or the head if none is pending. The next one has to be based on it. */
const struct vid *proposer_tail(const struct replica *r);

/* When the leader last accepted a chunk, by node_now(). */
uint64_t proposer_taken_ms(const struct replica *r);

#endif
