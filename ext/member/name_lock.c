#include "ext/member/name_lock.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <xxhash.h>

#include "vfs/paths/data_dir.h"
#include "vfs/paths/patterns.h"
#include "vfs/util/fd.h"
#include "vfs/util/path.h"

static int open_directory(const char *path)
{
    char directory[PATH_SIZE + 32];

    snprintf(directory, sizeof directory, "%.*s.", (int)(patterns_file_name(path) - path), path);
    return fd_high(open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC));
}

static struct flock lock_for(const char *path, enum name_purpose purpose, short type)
{
    const char *name = patterns_file_name(path);
    off_t byte = (off_t)((XXH3_64bits(name, strlen(name)) >> 33) ^ purpose);

    return (struct flock){.l_type = type, .l_whence = SEEK_SET, .l_start = byte, .l_len = 1};
}

/* Does somebody else hold the lock on this name? A lock through the same descriptor does not count, nor does that on
 * the whole of a data directory (vfs/db/users.c). */
static bool is_locked_at(int directory, const char *path, enum name_purpose purpose)
{
    struct flock lock = lock_for(path, purpose, F_WRLCK);

    if (directory < 0 || fcntl(directory, F_OFD_GETLK, &lock) != 0 || lock.l_type == F_UNLCK) {
        return false;
    }
    return lock.l_len != 0 || strstr(path, DATA_SUFFIX "/") == NULL;
}

bool name_lock_try(const char *path, enum name_purpose purpose, int *fd)
{
    struct flock lock = lock_for(path, purpose, F_RDLCK);
    int directory = open_directory(path);

    if (directory >= 0 && fcntl(directory, F_OFD_SETLK, &lock) == 0 && is_locked_at(directory, path, purpose)) {
        name_lock_release(directory);
        return false;
    }
    *fd = directory;
    return true;
}

/* A child that was forked meanwhile has the descriptor too, so closing it is not enough. */
void name_lock_release(int fd)
{
    struct flock all = {.l_type = F_UNLCK, .l_whence = SEEK_SET};

    if (fd >= 0) {
        (void)fcntl(fd, F_OFD_SETLK, &all);
        close(fd);
    }
}

bool name_lock_is_held(const char *path, enum name_purpose purpose)
{
    int directory = open_directory(path);
    bool is_held = is_locked_at(directory, path, purpose);

    fd_close(directory);
    return is_held;
}
