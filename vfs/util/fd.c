#include "vfs/util/fd.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#define LOWEST 3

void fd_reserve(void)
{
    int fd;

    do {
        fd = open("/dev/null", O_RDWR); /* as a shell would give it: programs that are executed have it, too */
    } while (fd >= 0 && fd < LOWEST);
    fd_close(fd);
}

int fd_high(int fd)
{
    int high, saved;

    if (fd < 0 || fd >= LOWEST) {
        return fd;
    }
    high = fcntl(fd, F_DUPFD_CLOEXEC, LOWEST);
    saved = errno;
    close(fd);
    errno = saved;
    return high;
}

uint64_t fd_raise_limit(void)
{
    struct rlimit files = {0};

    getrlimit(RLIMIT_NOFILE, &files);
    setrlimit(RLIMIT_NOFILE, &(struct rlimit){files.rlim_max, files.rlim_max});
    getrlimit(RLIMIT_NOFILE, &files);
    return files.rlim_cur;
}

void fd_close_those(bool (*is_one)(int fd, void *ctx), void *ctx)
{
    DIR *all = opendir("/proc/self/fd");
    struct dirent *d;
    struct rlimit most;

    if (all == NULL && errno == EMFILE && getrlimit(RLIMIT_NOFILE, &most) == 0) {
        for (int fd = 0; all == NULL && (rlim_t)fd < most.rlim_cur; fd++) {
            if (is_one(fd, ctx)) {
                close(fd);
                all = opendir("/proc/self/fd"); /* there is room for it now */
            }
        }
    }
    while (all != NULL && (d = readdir(all)) != NULL) {
        int fd = atoi(d->d_name);

        if (d->d_name[0] != '.' && fd != dirfd(all) && is_one(fd, ctx)) {
            close(fd);
        }
    }
    if (all != NULL) {
        closedir(all);
    }
}

bool fd_left(unsigned n)
{
    int fds[FD_LEFT_MAX], error;
    unsigned got = 0;

    while (got < n && (fds[got] = open("/dev/null", O_RDONLY | O_CLOEXEC)) >= 0) {
        got++;
    }
    error = got < n ? errno : 0; /* there may be no such file */
    for (unsigned i = 0; i < got; i++) {
        close(fds[i]);
    }
    return error != EMFILE && error != ENFILE;
}

bool fd_write_all(int fd, const void *bytes, size_t n, off_t offset)
{
    for (size_t done = 0; done < n;) {
        const char *rest = (const char *)bytes + done;
        ssize_t part = offset == FD_POSITION ? write(fd, rest, n - done) : pwrite(fd, rest, n - done, offset + (off_t)done);

        if (part > 0) {
            done += (size_t)part;
        } else if (part == 0) {
            errno = ENOSPC;
            return false;
        } else if (errno != EINTR) {
            return false;
        }
    }
    return true;
}
