/* mirror - a reader that shows its snapshot to a program, and moves it forward by itself: the view of `dust run`.
 *
 * A schema change waits for such readers (raft/databases/member_wait.h). The mark is the snapshot's number, in the reader's own slot, and
 * counts only while the slot holds that snapshot. So a reader that ends or dies need not remove it. Any thread, in the host process or in
 * a client process. */
#ifndef DUST_VFS_STORE_MIRROR_H
#define DUST_VFS_STORE_MIRROR_H

#include <stdbool.h>
#include <stdint.h>

struct snap;
struct store;

void mirror_mark(struct store *s, const struct snap *snap, bool is_shown);

/* Do all of them show this version, or a later one? */
bool mirrors_have(const struct store *s, uint64_t seq);

/* For the host process: tells client processes that it waits for the mirrors. */
void mirrors_set_awaited(struct store *s);

#endif
