/* mirror - a reader that shows its snapshot to a program, and moves it forward by itself: the view of `dust run`.
 *
 * A schema change waits for such readers, and so does a commit on another member (raft/databases/member_wait.h). The mark
 * is the snapshot's number, in the reader's own slot, and counts only while the slot holds that snapshot. So a reader that
 * ends or dies need not remove it. Any thread, in the host process or in a client process. Only the host process calls
 * mirrors_set_*. */
#ifndef DUST_VFS_STORE_MIRROR_H
#define DUST_VFS_STORE_MIRROR_H

#include "vfs/store/store.h"

void mirror_mark(struct store *s, const struct snap *snap, bool is_shown);

/* Do all of them show this version, or a later one? */
bool mirrors_have(const struct store *s, uint64_t seq);

/* Is any marked at this moment? */
bool mirrors_exist(const struct store *s);

/* Does the host process know the CONFIRM_ values of vfs/db/replicator.h? One of an older release does not. */
void mirrors_set_awaited(struct store *s);
bool mirrors_are_awaited(const struct store *s);

/* Has the host process noticed that there is one, so that it tells the other members? */
void mirrors_set_noticed(struct store *s, bool is_noticed);
bool mirrors_are_noticed(const struct store *s);

/* Has another member one, so that a commit is to ask with CONFIRM_VIEWERS? */
void mirrors_set_elsewhere(struct store *s, bool is_elsewhere);
bool mirrors_are_elsewhere(const struct store *s);

#endif
