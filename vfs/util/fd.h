/* fd - descriptors 0, 1 and 2 are the program's, also when it has closed them: what it prints would go into our files,
 * and what others send us to its input. (SQLite keeps off them for the same reason: os_unix.c,
 * SQLITE_MINIMUM_FILE_DESCRIPTOR.) */
#ifndef DUST_VFS_FD_H
#define DUST_VFS_FD_H

#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/types.h>
#include <unistd.h>

/* Put /dev/null where the program has nothing, so that what libraries open does not come there. Any thread. */
void fd_reserve(void);

/* The same file under a number above them: for what was just opened, which is given up if it comes out lower. -1, with
 * errno, if fd is that already, or there is none left. Any thread. */
int fd_high(int fd);

/* Could the program open as many more now, at most FD_LEFT_MAX? Any thread. */
#define FD_LEFT_MAX 32u
bool fd_left(unsigned n);

/* Raises this process's limit on open files as far as allowed, and returns it. Not for the library, whose process is the program's. */
uint64_t fd_raise_limit(void);

/* Close all those that are one of these. For a forked child: no lock is taken, and it is done even if the program has as many
 * files open as it may have. */
void fd_close_those(bool (*is_one)(int fd, void *ctx), void *ctx);

/* Write all n bytes at this offset, or at the descriptor's own position. False, with errno: a part may have been written. */
#define FD_POSITION ((off_t)-1)
bool fd_write_all(int fd, const void *bytes, size_t n, off_t offset);

/* Does nothing for -1, and then leaves errno as it is. */
static inline void fd_close(int fd)
{
    if (fd >= 0) {
        close(fd);
    }
}

/* The same for a descriptor that is kept: it becomes -1. */
static inline void fd_release(int *fd)
{
    fd_close(*fd);
    *fd = -1;
}

/* The descriptor's link in /proc, through which its file can be opened again or its path be read. */
#define FD_LINK_SIZE sizeof "/proc/self/fd/-2147483648"
#define FD_LINK(fd) fd_link(fd, (char[FD_LINK_SIZE]){0})
static inline const char *fd_link(int fd, char out[FD_LINK_SIZE])
{
    snprintf(out, FD_LINK_SIZE, "/proc/self/fd/%d", fd);
    return out;
}

/* The same file, with an offset and locks of its own. */
static inline int fd_reopen(int fd, int flags)
{
    return open(FD_LINK(fd), flags | O_CLOEXEC);
}

/* Opens a file with these further flags, reads its beginning with one call, and closes it. Returns as read() does. */
static inline ssize_t fd_read_start(const char *path, int flags, void *out, size_t size)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC | flags);
    // NOLINTNEXTLINE(clang-analyzer-unix.BlockInCriticalSection): for a file in /proc, which does not block
    ssize_t n = fd >= 0 ? read(fd, out, size) : -1;

    fd_close(fd);
    return n;
}

/* Does nothing for NULL. */
static inline void stream_close(FILE *stream)
{
    if (stream != NULL) {
        fclose(stream);
    }
}

/* Reads a link's target, cut to fit, and ends it with a NUL. False, and `out` is empty, if there is no such link. */
static inline bool symlink_read(const char *link, char *out, size_t size)
{
    ssize_t n = readlink(link, out, size - 1);

    out[n > 0 ? n : 0] = '\0';
    return n > 0;
}

/* Reads until `size` bytes or the end of the file. Returns their number, or -1 with errno. */
static inline ssize_t fd_read_all(int fd, char *buf, size_t size)
{
    size_t done = 0;

    while (done < size) {
        ssize_t n = read(fd, buf + done, size - done);

        if (n == 0) {
            break;
        }
        if (n > 0) {
            done += (size_t)n;
        } else if (errno != EINTR) {
            return -1;
        }
    }
    return (ssize_t)done;
}

#endif
