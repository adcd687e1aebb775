/* snapshot_vfs - a read-only VFS whose only file shows a snapshot that a member's file holds.
 *
 * It takes no lock and never waits for a commit, so what is read through it must not reach the program. SQLite's cache is emptied
 * at each transaction, because the snapshot may be another one by then. There are no temporary files.
 *
 * Used by one thread at a time: that of the member's file. */
#ifndef DUST_VFS_FILE_SNAPSHOT_VFS_H
#define DUST_VFS_FILE_SNAPSHOT_VFS_H

#include "vfs/file/lib.h"
#include "vfs/file/page_list.h"
#include "vfs/store/store.h"

struct snapshot_vfs {
    sqlite3_vfs vfs; /* first */
    char name[40];

    /* Set these before each use of the connection. */
    struct dfile *file;
    struct snap *snap;
    struct page_list *read; /* gets the pages that SQLite reads, and a read fails when it is full; may be NULL */
};

/* Opens a connection on it, which runs the automatic extensions. NULL: it has failed. `s` must outlive the connection. */
sqlite3 *snapshot_vfs_connect(struct snapshot_vfs *s, struct sqlite_lib *lib);

/* Is this thread inside that function? */
bool snapshot_vfs_is_connecting(void);

#endif
