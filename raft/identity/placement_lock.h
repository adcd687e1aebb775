/* placement_lock - keeps a member from placing a database at a path while `dust run --files` changes what is there. Otherwise a
 * file that is written out late could replace the database.
 *
 * It is a lock on the member's directory `databases`, and is held for a moment only. The member's tasks share it. Any thread. */
#ifndef DUST_RAFT_IDENTITY_PLACEMENT_LOCK_H
#define DUST_RAFT_IDENTITY_PLACEMENT_LOCK_H

#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include "vfs/paths/data_dir.h"

/* `first` is the member's first database, and `operation` is LOCK_SH or LOCK_EX. Returns -1 if the member has never had an added
 * database, and so has no store of files either. */
static inline int placement_lock(const char *first, int operation)
{
    int fd = first[0] != '\0' ? open(DATA_FILE(first, DATA_OTHERS), O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;

    while (fd >= 0 && flock(fd, operation) != 0 && errno == EINTR) {
    }
    return fd;
}

static inline void placement_unlock(int fd)
{
    if (fd >= 0) {
        flock(fd, LOCK_UN); /* a child that was forked meanwhile has the descriptor too */
        close(fd);
    }
}

#endif
