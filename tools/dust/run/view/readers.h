/* readers - serves a process that reads a database's file without SQLite, such as `tar`.
 *
 * Its open gets a snapshot (tools/dust/run/database_file/snapshot.h), under a number whose reads and locks are trapped. The descriptor is all
 * the state that there is. A lock would keep nobody out of a private copy, so it brings the file that others use.
 *
 *   open ──▶ snapshot
 *   snapshot ──SQLite's read lock──▶ the view, if the open had SQLite's flags; otherwise real, after a checkpoint
 *   snapshot ──flock() before the first read──▶ real, after a checkpoint
 *
 * Invariant: the snapshot has every commit that this member had at the open.
 *
 * Failure cases
 *   - The disk has no room for a snapshot: the reader gets the real file after a checkpoint, and keeps further ones out.
 *   - That does not work either: the open fails, and stderr says why.
 *   - The database has shrunk since the last checkpoint: an archiver has taken the old size from stat(), so the snapshot is padded
 *     to it. SQLite ignores the padding.
 *   - The process that made the open has closed it, while its child has not, and the snapshot is unfinished: the child's reads fail.
 *
 * Any thread. */
#ifndef DUST_TOOLS_VIEW_READERS_H
#define DUST_TOOLS_VIEW_READERS_H

#include "tools/dust/run/view/caller.h"
#include "tools/dust/run/view/view_table.h"

struct reader {
    struct view_table *list;
    const struct caller *caller;
    int fd, flags;
    bool is_snapshot;
    bool has_name; /* the database is still at `path` */
    struct stat status;
    char path[PATH_MAX]; /* of the database */
};

/* Brings the member's own file up to date. Returns 0 or an errno value. */
int reader_update_file(const struct view_table *list, const char *path);

/* Answers the open of a caller that may read the database. */
int64_t reader_open(struct view_table *list, const struct caller *c, const char *path, int flags, bool may_be_sqlite);

/* Is this descriptor, which is not a view's, a reader's? */
bool reader_identify(struct view_table *list, const struct caller *c, int fd, struct reader *out);

/* Was it opened with `may_be_sqlite`? */
bool reader_may_be_sqlite(const struct reader *r);

/* Is the call the read with which SQLite begins a transaction? It takes no lock first if another of its connections has one. */
bool reader_reads_counter(const struct caller *c);

/* These answer a call that reads or duplicates the descriptor, and SQLite's read lock or an flock(). */
int64_t reader_read(struct reader *r);
int64_t reader_lock(const struct reader *r, bool is_sqlites);

#endif
