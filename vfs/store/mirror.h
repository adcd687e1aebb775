/* mirror - a reader that shows its snapshot to a program, and moves it forward by itself: the view of `dust run`.
 *
 * A schema change waits for such readers (raft/databases/member_wait.h). Under a read lease every commit does, unless the
 * program can hold the reader back. Each of the two marks
 * is the snapshot's number, in the reader's own slot, and counts only while the slot holds that snapshot. So a reader that
 * ends or dies need not remove it. Any thread, in the host process or in a client process. Only the host process calls
 * mirrors_set_*. */
#ifndef DUST_VFS_STORE_MIRROR_H
#define DUST_VFS_STORE_MIRROR_H

#include <stdbool.h>
#include <stdint.h>

struct snap;
struct store;

void mirror_mark(struct store *s, const struct snap *snap, bool is_shown);

/* Do all of them show this version, or a later one? */
bool mirrors_have(const struct store *s, uint64_t seq);

enum mirror_pace {
    MIRROR_HELD_BACK, /* it moves only when the program lets it, so no commit waits for it */
    MIRROR_FOLLOWING,
    MIRROR_WRITING, /* the next version is its own, which it shows as soon as that commit returns */
};

void mirror_set_pace(struct store *s, const struct snap *snap, enum mirror_pace pace);

/* The log index up to which they all show every commit; UINT64_MAX if none lacks any. In the host process. */
uint64_t mirrors_shown_index(struct store *s);

/* Those that lack a commit now count as held back, until they move. In the host process. */
void mirrors_give_up_on_laggards(struct store *s);

/* Does the host process know the CONFIRM_ values of vfs/db/replicator.h? One of an older release does not. */
void mirrors_set_awaited(struct store *s);
bool mirrors_are_awaited(const struct store *s);

#endif
