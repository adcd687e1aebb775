/* disk_room - how much can still be stored on a file system. Any thread. */
#ifndef DUST_VFS_UTIL_DISK_ROOM_H
#define DUST_VFS_UTIL_DISK_ROOM_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/statvfs.h>

#define DISK_LAST_INODES 16 /* dust's own temporary files come and go, which must not end a finding */

/* It is 0 if no file can be created. Some file systems have no limit on their inodes. */
static inline uint64_t disk_room_bytes(const struct statvfs *disk)
{
    bool lacks_inodes = disk->f_files != 0 && disk->f_favail < DISK_LAST_INODES;

    return lacks_inodes || (disk->f_flag & ST_RDONLY) != 0 ? 0 : (uint64_t)disk->f_bavail * disk->f_frsize;
}

#endif
