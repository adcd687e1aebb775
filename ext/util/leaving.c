#include "ext/util/leaving.h"

#include <fcntl.h>
#include <unistd.h>

#include "vfs/util/data_dir.h"
#include "vfs/util/fd.h"

static int open_sign(const char *dir)
{
    return fd_high(open(DATA_IN(dir, DATA_LOG), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
}

int leaving_raise(const char *dir, enum leaving_sign which)
{
    int fd = open_sign(dir);

    if (fd >= 0) {
        fcntl(fd, F_OFD_SETLK, &(struct flock){.l_type = F_RDLCK, .l_start = which, .l_len = 1});
    }
    return fd;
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
    struct flock lock = {.l_type = F_WRLCK, .l_start = which, .l_len = 1};

    return sign >= 0 && fcntl(sign, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
}

bool leaving_is_under_way(const char *dir)
{
    int fd = open_sign(dir);
    bool is_held = leaving_sees(fd, LEAVING_UNDER_WAY);

    if (fd >= 0) {
        close(fd);
    }
    return is_held;
}
