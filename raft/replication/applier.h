/* applier - applies the committed entries of one database to its page store. The parent check is described at the top
 * of applier.c. Event loop thread only.
 *
 *   following ──a page is corrupt, or pages are being fetched──▶ paused ──applier_resume──▶ replaying ──▶ following
 *   a database wakes up ──▶ replaying; or paused, if its file is lost
 *
 * Unless it is following, fsm.c skips its entries. They stay in the log, from where it replays them. */
#ifndef DUST_RAFT_REPLICATION_APPLIER_H
#define DUST_RAFT_REPLICATION_APPLIER_H

#include <raft.h>
#include <stdbool.h>
#include <stdint.h>

#include "raft/identity/label.h"
#include "raft/identity/member.h"
#include "raft/replication/heads.h"
#include "raft/storage/envelope.h"
#include "vfs/format/entry.h"
#include "vfs/store/store.h"
#include "vfs/util/err.h"

struct replica;

/* ---- lifecycle ---- */

/* Allocates the state. NULL: out of memory. */
struct applier *applier_new(void);

/* Prepares for a libraft instance. */
void applier_init(struct replica *r);

/* The instance has been closed and another follows. Remembers what is applied, so that nothing is applied twice. */
void applier_restart(struct replica *r);

/* Releases its pages and its reader slot. Safe without applier_init. */
void applier_deinit(struct replica *r);

/* ---- applying ---- */

/* Decodes one chunk of a transaction into *entry, and applies or rejects it. If it needs a corrupt page, the applier is
 * paused afterwards, and *e says which. */
int applier_apply(
    struct replica *r, raft_index index, const struct envelope *chunk, struct entry *entry, struct err *e);

/* Tells the page store how far libraft has applied the log, unless the applier lags. True: that has changed. */
bool applier_follow_log(struct replica *r);

bool applier_paused(const struct replica *r);
void applier_pause(struct replica *r);

/* Goes on from the last whole transaction. It stays paused if it is lost. */
void applier_resume(struct replica *r);

/* The log does not lead on from the database's file. It is paused until applier_adopt, and the repair is asked for. */
void applier_set_lost(struct replica *r);
bool applier_is_lost(const struct replica *r);

/* Is it paused or replaying? */
bool applier_lags(const struct replica *r);

/* The next index to replay; 0 unless it is replaying. With 0, the replay is over. */
raft_index applier_replay_from(const struct replica *r);
void applier_replay_to(struct replica *r, raft_index next);

/* The transaction that is being reassembled will not be completed. */
void applier_cancel(struct replica *r);

/* An added database has woken up with this version, which was made at `made_at` and holds the log up to head->index. */
void applier_begin(struct replica *r, const struct head_info *head, raft_index made_at);

/* ---- what is applied ---- */

/* Has an entry failed to apply since the instance started? */
bool applier_missed_entry(const struct replica *r);

/* The entries up to this index were in the database file when the instance started, or came with a snapshot transfer. */
raft_index applier_skip_until(const struct replica *r);

/* The index up to which everything in the log is part of the head. A transaction that is half applied is not. */
raft_index applier_covered(const struct replica *r);

/* Copies the head. False: the database is ahead of this index, as for a while after a start or a snapshot transfer. */
bool applier_is_at(const struct replica *r, raft_index index, struct head_info *head);

/* The recent versions and the indexes that made them. */
const struct heads *applier_history(const struct replica *r);

/* Is a transaction being reassembled? And how many chunks of this one have been applied; 0 unless it is that one. */
bool applier_is_assembling(const struct replica *r);
uint32_t applier_chunks_applied(const struct replica *r, const struct vid *id);

/* ---- snapshot transfer ---- */

/* The note which says that the database file is being brought to this version. The previous one is kept in it, because
 * the file may stay at that version for a while. */
struct file_note applier_note(struct replica *r, const struct vid *id, raft_index index);

/* A snapshot transfer has made this version the head. */
void applier_adopt(struct replica *r, const struct head_info *head);

#endif
