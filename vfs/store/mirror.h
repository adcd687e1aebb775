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
struct vid;

void mirror_mark(struct store *s, const struct snap *snap, bool is_shown);

/* Do all of them show this version, or a later one? */
bool mirrors_have(const struct store *s, uint64_t seq);

/* No commit waits for a mirror that is not following, because it moves only when the program lets it. */
void mirror_set_following(struct store *s, const struct snap *snap, bool is_following);

/* The mirror in this slot has written the transaction, and shows it only after the commit has returned. So that commit
 * does not wait for it. All others do, because a writer can lose or give up the write lock at any moment. */
void mirror_note_own_commit(struct store *s, uint32_t slot, const struct vid *id);

/* The log index up to which they all show every commit; UINT64_MAX if none lacks any. In the host process. */
uint64_t mirrors_shown_index(struct store *s);

/* Those that lack a commit now count as held back, until they move. In the host process. */
void mirrors_give_up_on_laggards(struct store *s);

/* Does any mirror rely on the commits' wait to stay up to date? */
bool mirrors_are_following(const struct store *s);

/* Does a mirror that no commit waits for lack one? Its program may then miss that commit, whatever the lease says. */
bool mirrors_lag_unawaited(const struct store *s);

/* Is any mirror held back? Its program then reads without the member's lease. */
bool mirrors_are_held_back(const struct store *s);

/* Does the host process know the CONFIRM_ values of vfs/db/replicator.h? One of an older release does not. */
void mirrors_set_awaited(struct store *s);
bool mirrors_are_awaited(const struct store *s);

#endif
