/* proposer - on the leader, puts the members' transactions into the log. The rules are at the top of proposer.c. Event
 * loop thread only. */
#ifndef DUST_RAFT_REPLICATION_PROPOSER_H
#define DUST_RAFT_REPLICATION_PROPOSER_H

#include <raft.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "raft/net/wire.h"
#include "vfs/format/entry.h"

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

/* Retries a new leader's barrier. */
void proposer_tick(struct node *n);

/* Proposes the collected entries in one batch. Call before the event loop sleeps. */
void proposer_poll(struct node *n);

/* Has this leader applied every entry of earlier terms, so that it accepts transactions? */
bool proposer_ready(const struct node *n);

/* The last entry that was in this member's log when it was last elected. */
struct log_position {
    raft_index index;
    raft_term term;
};
struct log_position proposer_elected_after(const struct node *n);

/* ---- one database ---- */

/* Allocates the state. NULL: out of memory. */
struct sequence *proposer_sequence_new(void);

/* Takes a copy of one chunk for the log. Of *entry only the id, parent, part and last count. False: it is refused. */
bool proposer_offer(struct replica *r, const void *data, size_t len, const struct entry *entry);

/* RPC_SUBMIT has arrived. */
void proposer_received(struct replica *r, const struct wire_head *from, const struct note *note);

/* Was the last chunk that was accepted one of this transaction? */
bool proposer_is_receiving(const struct replica *r, const struct vid *id);

/* The last transaction proposed, or the head if none is pending. The next one has to be based on it. */
const struct vid *proposer_tail(const struct replica *r);

/* When the leader last accepted a chunk, by node_now(). */
uint64_t proposer_taken_ms(const struct replica *r);

#endif
