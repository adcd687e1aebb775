/* mirror - a reader that shows its snapshot to a program, and moves it forward by itself: the view of `dust run`.
 *
 * A schema change waits for such readers (raft/databases/member_wait.h). The mark is the snapshot's number, in the reader's
 * own slot, and counts only while the slot holds that snapshot. So a reader that ends or dies need not remove it. Any
 * thread, in the host process or in a client process. */
#ifndef DUST_VFS_STORE_MIRROR_H
#define DUST_VFS_STORE_MIRROR_H

#include "vfs/store/store.h"

void mirror_mark(struct store *s, const struct snap *snap, bool is_shown);

/* Do all of them show this version, or a later one? */
bool mirrors_have(const struct store *s, uint64_t seq);

/* Does the host process know CONFIRM_ALL_MEMBERS (vfs/db/replicator.h)? One of an older release does not. */
void mirrors_set_awaited(struct store *s);
bool mirrors_are_awaited(const struct store *s);

#endif
