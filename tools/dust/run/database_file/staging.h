/* staging - the watcher of a staging file (pending.h): a thread that puts the file back as one step in the order of commits.
 *
 * On a plain file, that step is the program's last write, and not its close. dust does not see the writes. So the watcher holds the
 * database's write lock while the file is being written, and looks at the file often:
 *
 *   UNCHANGED    The file has nothing to put back. The write lock is released.
 *   CHANGED      It has been written to. It is examined when it is closed, when the database is opened, or after a pause.
 *   COMPLETE     It is a sound database. It is put back, and is then UNCHANGED, though it may still be open.
 *   EMPTY        The same, but only once it is closed, or when its writer or a child of that opens the database.
 *   INCOMPLETE   More may come. Once it is closed, it is kept as a partial file for the next open, unless that close can fail.
 *   REFUSED      The cluster has not taken it. The close will fail.
 *
 * A write leads from any state to CHANGED. The watcher ends when the file is closed and settled.
 *
 * Invariant: the file replaces only a version that the database had before the file's last write. The change counter decides that.
 * The write lock only keeps the condition true beside other writers.
 *
 * Failure cases
 *   - The write lock is not to be had, or is lost, and another transaction commits: the file is refused, unless it is written to later.
 *   - The writer stalls: after 30 s the write lock is released, with the same result.
 *   - There is no majority at a close that cannot fail, or the watcher's process dies: settle.h takes over, with the note's counter.
 *   - The database is dropped or renamed before the file is complete: the file is discarded, and the close fails.
 *   - The file is written to while it is put back: nothing is committed, and it is CHANGED again. */
#ifndef DUST_TOOLS_DATABASE_FILE_STAGING_H
#define DUST_TOOLS_DATABASE_FILE_STAGING_H

#include "tools/dust/run/database_file/pending.h"
#include "tools/dust/run/database_file/rules.h"

/* Starts the watcher for a staging file that has its note, and is held with this result of pending_hold. PENDING_OPEN is to follow.
 * Returns 0 or an errno value. */
int staging_watch(const struct file_rules *rules, const char *first, const struct pending *p, int slot);

/* Has this process a watcher? The second function waits until it has none. */
bool staging_is_watching(void);
void staging_await_watchers(void);

/* A new staging file is a hole of the database's size. Is it still? */
bool staging_is_untouched(const char *staged);

/* ESTALE, with a message, if the file was still empty when the member's host process ended. Its writer has then most likely died
 * too, before its first byte. */
int staging_check_restart(const char *first, const char *path, const char *staged);

/* After an error, the file is left with the mode 0, which a program that closes it can still see. */
void staging_remove(const char *staged, int error);

#endif
