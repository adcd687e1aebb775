/* fsm - the Raft state machine: it hands committed entries to their databases (applier.h), and takes snapshots. Event
 * loop thread only.
 *
 * libraft cannot be told that an entry failed to apply. So the state machine is stuck if the disk is full or failing,
 * or memory ran out. It then skips all entries, and a restart of the libraft instance applies them later. */
#ifndef DUST_RAFT_REPLICATION_FSM_H
#define DUST_RAFT_REPLICATION_FSM_H

#include <raft.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "vfs/util/err.h"

struct node;

/* ---- lifecycle ---- */

/* Allocate the state. NULL: out of memory. */
struct fsm *fsm_new(void);

/* Prepare for a libraft instance, and return what raft_init needs. */
struct raft_fsm *fsm_init(struct node *n);

/* The instance has been closed and another follows. Remember what is applied, so that nothing is applied twice. */
void fsm_restart(struct node *n);

/* ---- skipping entries ---- */

/* Why the state machine is stuck, or NULL if it is not. */
const struct err *fsm_stuck(const struct node *n);

/* Memory ran out inside libraft and left its log inconsistent. The instance has to be restarted. */
void fsm_set_out_of_memory(struct node *n, const char *text);

/* ---- applying entries without libraft ---- */

/* Lets the databases that are replaying read more of the log. Call before the event loop sleeps. */
void fsm_poll(struct node *n);

/* Has every database that can be opened got all entries that are applied? */
bool fsm_has_replayed(const struct node *n);

/* The index up to which the log is applied, by libraft or by fsm_apply_rest. */
raft_index fsm_applied(const struct node *n);

/* The last transaction entry in the log that is not applied yet; 0: there is none. */
raft_index fsm_rest(const struct node *n);

/* Apply the log up to `last`, which is known to be committed. For a removed member, which libraft no longer tells. */
void fsm_apply_rest(struct node *n, raft_index last);

/* Apply the entries that app.db lacks, committed or not, and add the number of transactions to *count. For
 * dust_recover(). */
int fsm_replay(struct node *n, raft_index start, const struct raft_entry *entries, size_t n_entries, uint64_t *count,
    struct err *e);

#endif
