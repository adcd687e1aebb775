/* byte_lock - locks on bytes of a file; a length of 0 means all from `start` on. They belong to the descriptor, so closing
 * another one does not release them. Any thread. */
#ifndef DUST_VFS_UTIL_BYTE_LOCK_H
#define DUST_VFS_UTIL_BYTE_LOCK_H

#include <fcntl.h>
#include <stdbool.h>

/* F_RDLCK, F_WRLCK or F_UNLCK. It does not wait. */
static inline bool byte_lock(int fd, short type, off_t start, off_t length)
{
    return fcntl(fd, F_OFD_SETLK, &(struct flock){.l_type = type, .l_start = start, .l_len = length}) == 0;
}

/* Would another lock stand in the way of this one? True also if that cannot be told. */
static inline bool byte_lock_conflicts(int fd, short type, off_t start, off_t length)
{
    struct flock lock = {.l_type = type, .l_start = start, .l_len = length};

    return fcntl(fd, F_OFD_GETLK, &lock) != 0 || lock.l_type != F_UNLCK;
}

/* The same, but false if that cannot be told. */
static inline bool byte_lock_is_seen(int fd, short type, off_t start, off_t length)
{
    struct flock lock = {.l_type = type, .l_start = start, .l_len = length};

    return fcntl(fd, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
}

#endif
