/* readers - serves a process that reads a database's file without SQLite and without dust's library, such as a static `tar`.
 *
 * It gets a descriptor whose reads and locks are trapped. That leads to the member's own file at first, so that flock(), a clone of
 * the file and a look at its header need no copy. But that file has the header marker, and the next checkpoint would change it
 * under the reader. So a read from the beginning puts a snapshot in its place: a plain, unnamed copy of the newest version. The
 * descriptor is all the state that there is.
 *
 *   open ──a checkpoint──▶ real ──a read from the beginning, or dup()──▶ snapshot ──the same, after a commit──▶ snapshot
 *   real ──SQLite's read lock──▶ the view, if the open had SQLite's flags; otherwise real, after a checkpoint
 *
 * Invariant: a read from the beginning returns a version with every commit that this member had when the read began.
 *
 * Failure cases
 *   - No checkpoint can be made, because a plain SQLite is reading: the open gives a snapshot.
 *   - The disk has no room for a snapshot, or the reader has locked the real file: it keeps that, after a checkpoint.
 *   - Neither works: the call fails, and stderr says why.
 *   - The database has shrunk since the last checkpoint: an archiver has taken the old size from stat(), so the open gives a
 *     snapshot that is padded to it. SQLite ignores the padding.
 *   - SQLite's lock on a snapshot would keep nothing out: it fails, and stderr says why.
 *
 * Any thread. */
#ifndef DUST_TOOLS_VIEW_READERS_H
#define DUST_TOOLS_VIEW_READERS_H

#include "tools/view/caller.h"
#include "tools/view/view_table.h"

struct reader {
    struct view_table *list;
    const struct caller *caller;
    int fd;
    bool is_snapshot;
    off_t size;
    char path[PATH_MAX]; /* of the database */
};

/* Brings the member's own file up to date. Returns 0 or an errno value. */
int reader_update_file(const struct view_table *list, const char *path);

/* Answers the open of a caller that may read the database. */
int64_t reader_open(struct view_table *list, const struct caller *c, const char *path, int flags, bool may_be_sqlite);

/* Is this descriptor, which is not a view's, a reader's? */
bool reader_identify(struct view_table *list, const struct caller *c, int fd, struct reader *out);

/* Was it opened with `may_be_sqlite`, and has nothing but the header been read? */
bool reader_may_be_sqlite(const struct reader *r);

/* These answer a call that reads or duplicates the descriptor, and SQLite's read lock. */
int64_t reader_read(struct reader *r);
int64_t reader_lock(const struct reader *r);

#endif
