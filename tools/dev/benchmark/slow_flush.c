/* A library for LD_PRELOAD that makes every flush of a process last at least BENCH_FLUSH_US microseconds.
 *
 * A flush is fsync, fdatasync, or a write that is durable when it returns: to a descriptor with O_DSYNC or O_SYNC, or
 * with RWF_DSYNC or RWF_SYNC. The real call is made first. Flushes of several threads overlap, as on a network disk.
 *
 * The library asks the kernel for a descriptor's flags, so it does not depend on how or where a file was opened.
 * tests/faults/preload.c follows absolute paths instead, and PostgreSQL opens its files by relative ones. */
#undef _FILE_OFFSET_BITS /* it would make one function of pwrite and pwrite64 */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define NS_PER_S 1000000000

static long flush_ns;

__attribute__((constructor)) static void read_setting(void)
{
    const char *text = getenv("BENCH_FLUSH_US");

    flush_ns = text != NULL ? strtol(text, NULL, 10) * 1000 : 0;
}

/* The bits of O_SYNC include O_DSYNC. */
static bool flushes_writes(int fd)
{
    int flags = fcntl(fd, F_GETFL);

    return flags >= 0 && (flags & O_DSYNC) != 0;
}

static void finish_flush(struct timespec begun)
{
    long ns = begun.tv_nsec + flush_ns;
    struct timespec end = {.tv_sec = begun.tv_sec + ns / NS_PER_S, .tv_nsec = ns % NS_PER_S};

    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == EINTR) {
        /* the end stays the same */
    }
}

#define SLOWED(type, name, parameters, arguments, is_flush)                                                            \
    type name parameters                                                                                               \
    {                                                                                                                  \
        static __typeof__(&(name)) _Atomic real;                                                                       \
        struct timespec begun;                                                                                         \
        type result;                                                                                                   \
                                                                                                                       \
        if (real == NULL) {                                                                                            \
            real = (__typeof__(&(name)))dlsym(RTLD_NEXT, #name);                                                       \
        }                                                                                                              \
        clock_gettime(CLOCK_MONOTONIC, &begun);                                                                        \
        result = real arguments;                                                                                       \
        if (result >= 0 && (is_flush)) {                                                                               \
            finish_flush(begun);                                                                                       \
        }                                                                                                              \
        return result;                                                                                                 \
    }

SLOWED(int, fsync, (int fd), (fd), true)
SLOWED(int, fdatasync, (int fd), (fd), true)
SLOWED(ssize_t, write, (int fd, const void *p, size_t n), (fd, p, n), flushes_writes(fd))
SLOWED(ssize_t, writev, (int fd, const struct iovec *v, int n), (fd, v, n), flushes_writes(fd))
SLOWED(ssize_t, pwrite, (int fd, const void *p, size_t n, off_t at), (fd, p, n, at), flushes_writes(fd))
SLOWED(ssize_t, pwrite64, (int fd, const void *p, size_t n, off64_t at), (fd, p, n, at), flushes_writes(fd))
SLOWED(ssize_t, pwritev, (int fd, const struct iovec *v, int n, off_t at), (fd, v, n, at), flushes_writes(fd))
SLOWED(ssize_t, pwritev64, (int fd, const struct iovec *v, int n, off64_t at), (fd, v, n, at), flushes_writes(fd))
SLOWED(ssize_t, pwritev2, (int fd, const struct iovec *v, int n, off_t at, int flags), (fd, v, n, at, flags),
    (flags & (RWF_DSYNC | RWF_SYNC)) != 0 || flushes_writes(fd))
SLOWED(ssize_t, pwritev64v2, (int fd, const struct iovec *v, int n, off64_t at, int flags), (fd, v, n, at, flags),
    (flags & (RWF_DSYNC | RWF_SYNC)) != 0 || flushes_writes(fd))
