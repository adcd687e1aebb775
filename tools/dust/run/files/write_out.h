/* write_out - makes one path what the store says.
 *
 * Invariants
 *   - A file is replaced or deleted only if its content is what the manifest or the store has, or if it is dust's own
 *     copy from before a crash (crash_remains.h). Any other is set aside.
 *   - A file gets its name when it is whole. Only a large one that dust knows, or a mounted one, is changed in place.
 *   - A new file or directory is private until it has its rights. Those that cannot be set are narrowed (vfs/util/file_rights.h).
 *   - No set-user-ID or set-group-ID file is made, and a file with several names keeps its owner and mode.
 *
 * Failure cases
 *   - The process dies: the next scan deletes a partial file, and sets a half-changed one aside.
 *   - A directory that is to go still has databases: it stays until they are dropped.
 *   - A database has the path: the entry is void, or the database is about to be dropped. The caller tries again later.
 *   - One path cannot be changed: it is skipped (skipped.h). */
#ifndef DUST_TOOLS_FILE_REPLICATION_WRITE_OUT_H
#define DUST_TOOLS_FILE_REPLICATION_WRITE_OUT_H

#include "tools/dust/run/files/set_aside.h"

/* One pass over many paths. */
struct write_out {
    bool keeps_local;   /* a file that dust does not know stays in place */
    bool lacks_parent;  /* an entry was skipped for that reason */
    bool keeps_deleted; /* a file that is to go is set aside, even if dust knows it */
    bool has_removed;   /* a regular file, which may have been in a database's way */
    bool has_postponed; /* an entry, because a database has its path here */
    struct set_aside set_aside;
};

void write_out_entry(struct sync *s, struct write_out *w, const char *key, const struct file_entry *wanted);

/* Writes the stored file out and sets it aside, unless the one at its path has that content. */
void write_out_copy_aside(struct sync *s, struct write_out *w, const char *key, const struct file_entry *stored);

/* Gives an open file the entry's time and rights. */
bool write_out_status(int fd, const struct file_entry *e);

#endif
