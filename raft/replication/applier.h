/* applier - applies the committed entries of one database to its page store. The parent check is described at the top
 * of applier.c. Event loop thread only.
 *
 * While a corrupt page is being repaired, the applier is paused: fsm.c skips its entries, and a restart of the libraft
 * instance applies them later. */
#ifndef DUST_RAFT_REPLICATION_APPLIER_H
#define DUST_RAFT_REPLICATION_APPLIER_H

#include <raft.h>
#include <stdbool.h>
#include <stdint.h>

#include "raft/identity/member.h"
#include "raft/replication/heads.h"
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
    struct replica *r, raft_index index, const struct raft_buffer *buf, struct entry *entry, struct err *e);

/* Tells the page store how far libraft has applied the log, unless the applier is paused. True: that has changed. */
bool applier_follow_log(struct replica *r);

bool applier_paused(const struct replica *r);
void applier_set_paused(struct replica *r, bool paused);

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

/* Records in *m that the database file is being brought to this version. The previous record is kept, because the file
 * may stay at that version for a while. */
void applier_note(struct replica *r, struct member *m, const struct vid *id, raft_index index);

/* A snapshot transfer has made this version the head. */
void applier_adopt(struct replica *r, const struct head_info *head);

#endif
