/* fsm - the Raft state machine: it applies committed entries to the page store. The parent check is described at the
 * top of fsm.c. Event loop thread only.
 *
 * libraft cannot be told that an entry failed to apply. So in two states the state machine skips entries, and a restart
 * of the libraft instance applies them later:
 *   stuck    the disk is full or failing, or memory ran out
 *   paused   a corrupt page is being repaired */
#ifndef DUST_RAFT_REPLICATION_FSM_H
#define DUST_RAFT_REPLICATION_FSM_H

#include <raft.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "raft/identity/member.h"
#include "raft/replication/heads.h"
#include "vfs/store/store.h"
#include "vfs/util/err.h"

struct node;

/* ---- lifecycle ---- */

/* Allocate the state. NULL: out of memory. */
struct fsm *fsm_new(void);

/* Prepare for a libraft instance, and return what raft_init needs. */
struct raft_fsm *fsm_init(struct node *n);

/* The instance has been closed and another follows. Remember what is applied, so that nothing is applied twice. */
void fsm_restart(struct node *n);

/* Release the pages and the reader slot that the state machine holds. Safe without fsm_init. */
void fsm_deinit(struct node *n);

/* Find the entry that made the version in app.db, so that the entries up to it are skipped. The arguments are what was
 * loaded from disk. DUST_CORRUPT: the log and app.db do not belong together. */
int fsm_find_start(struct node *n, const struct raft_snapshot *snapshot, raft_index start,
    const struct raft_entry *entries, size_t n_entries, struct err *e);

/* ---- skipping entries ---- */

/* Why the state machine is stuck, or NULL if it is not. */
const struct err *fsm_stuck(const struct node *n);

/* Memory ran out inside libraft and left its log inconsistent. The instance has to be restarted. */
void fsm_set_out_of_memory(struct node *n, const char *text);

bool fsm_paused(const struct node *n);
void fsm_set_paused(struct node *n, bool paused);

/* Has an entry failed to apply since the instance started? */
bool fsm_missed_entry(const struct node *n);

/* The entries up to this index were in app.db already when the instance started, or came with a snapshot transfer. */
raft_index fsm_skip_until(const struct node *n);

/* ---- what is applied ---- */

/* The index up to which everything in the log is part of the head. A transaction that is half applied is not. */
raft_index fsm_covered(const struct node *n);

/* The recent versions and the indexes that made them. */
const struct heads *fsm_history(const struct node *n);

/* How many chunks of this transaction have been applied; 0 unless it is being reassembled now. */
uint32_t fsm_chunks_applied(const struct node *n, const struct vid *id);

/* ---- snapshot transfer ---- */

/* Record in *m that app.db is being brought to this version. The previous record is kept, because app.db may stay at
 * that version for a while. */
void fsm_note(struct node *n, struct member *m, const struct vid *id, raft_index index);

/* A snapshot transfer has made this version the head. */
void fsm_adopt(struct node *n, const struct head_info *head);

/* ---- applying entries without libraft ---- */

/* The last transaction entry in the log that is not applied yet; 0: there is none. */
raft_index fsm_rest(const struct node *n);

/* Apply the log up to `last`, which is known to be committed. For a removed member, which libraft no longer tells. */
void fsm_apply_rest(struct node *n, raft_index last);

/* Apply the entries that app.db lacks, committed or not, and add the number of transactions to *count. For
 * dust_recover(). */
int fsm_replay(struct node *n, raft_index start, const struct raft_entry *entries, size_t n_entries, uint64_t *count,
    struct err *e);

#endif
