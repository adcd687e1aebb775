/* byte_lock - the view's own locks on the files that it shares with a program. They belong to the descriptor, so closing
 * another one does not release them. Any thread. */
#ifndef DUST_TOOLS_VIEW_BYTE_LOCK_H
#define DUST_TOOLS_VIEW_BYTE_LOCK_H

#include <fcntl.h>
#include <stdbool.h>

/* F_RDLCK, F_WRLCK or F_UNLCK. It does not wait. */
static inline bool byte_lock(int fd, short type, off_t start, off_t length)
{
    return fcntl(fd, F_OFD_SETLK, &(struct flock){.l_type = type, .l_start = start, .l_len = length}) == 0;
}

/* Would a program's lock stand in the way of this one? */
static inline bool byte_lock_conflicts(int fd, short type, off_t start, off_t length)
{
    struct flock lock = {.l_type = type, .l_start = start, .l_len = length};

    return fcntl(fd, F_OFD_GETLK, &lock) != 0 || lock.l_type != F_UNLCK;
}

#endif
