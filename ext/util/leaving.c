#include "ext/util/leaving.h"

#include <fcntl.h>
#include <limits.h>
#include <unistd.h>

#include "vfs/paths/data_dir.h"
#include "vfs/util/byte_lock.h"
#include "vfs/util/fd.h"

#define LISTENERS_AT ((off_t)16) /* each locks the byte at its id from here */

static int open_sign(const char *dir)
{
    return fd_high(open(DATA_IN(dir, DATA_LOG), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
}

static int raise_at(const char *dir, off_t byte)
{
    int fd = open_sign(dir);

    if (fd >= 0) {
        fcntl(fd, F_OFD_SETLK, &(struct flock){.l_type = F_RDLCK, .l_start = byte, .l_len = 1});
    }
    return fd;
}

int leaving_raise(const char *dir, enum leaving_sign which)
{
    return raise_at(dir, which);
}

int leaving_listen(const char *dir, int segment)
{
    return raise_at(dir, LISTENERS_AT + segment);
}

/* Returns the lowest listener's id above `after`, or -1. Each listener has locked the byte that stands for its id. The
 * kernel reports any one lock in a range, so the range is narrowed until none is left. */
int leaving_next_listener(const char *dir, int after)
{
    off_t from = LISTENERS_AT + after + 1, end = LISTENERS_AT + INT_MAX;
    int fd = open_sign(dir), lowest = -1;

    if (fd < 0) {
        return -1;
    }
    while (from < end) {
        struct flock lock = {.l_type = F_WRLCK, .l_start = from, .l_len = end - from};

        if (fcntl(fd, F_OFD_GETLK, &lock) != 0 || lock.l_type == F_UNLCK || lock.l_start < from) {
            break;
        }
        end = lock.l_start;
        lowest = (int)(end - LISTENERS_AT);
    }
    close(fd);
    return lowest;
}

void leaving_lower(int sign)
{
    if (sign >= 0) {
        fcntl(sign, F_OFD_SETLK, &(struct flock){.l_type = F_UNLCK}); /* a forked child may have the descriptor too */
        close(sign);
    }
}

bool leaving_sees(int sign, enum leaving_sign which)
{
    return sign >= 0 && byte_lock_is_seen(sign, F_WRLCK, which, 1);
}

bool leaving_is_under_way(const char *dir)
{
    int fd = open_sign(dir);
    bool is_held = leaving_sees(fd, LEAVING_UNDER_WAY);

    fd_close(fd);
    return is_held;
}
