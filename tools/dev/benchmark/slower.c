/* A slower disk, for tools/bench --flush-us: preloaded into a worker, it makes each flush take BENCH_FLUSH_US longer.
 *
 * A flush is fsync, fdatasync, or a pwrite to a file that is open with O_DSYNC. The thread sleeps, so flushes of several
 * processes overlap, as those of members with a disk each do. */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

static struct timespec delay;
static int (*real_fsync)(int), (*real_fdatasync)(int);
static ssize_t (*real_pwrite64)(int, const void *, size_t, off64_t);

__attribute__((constructor)) static void begin(void)
{
    const char *text = getenv("BENCH_FLUSH_US");
    long us = text != NULL ? atol(text) : 0;

    delay = (struct timespec){.tv_sec = us / 1000000, .tv_nsec = us % 1000000 * 1000};
    real_fsync = dlsym(RTLD_NEXT, "fsync");
    real_fdatasync = dlsym(RTLD_NEXT, "fdatasync");
    real_pwrite64 = dlsym(RTLD_NEXT, "pwrite64");
}

static void linger(void)
{
    struct timespec left = delay;

    while (clock_nanosleep(CLOCK_MONOTONIC, 0, &left, &left) == EINTR) {
    }
}

int fsync(int fd)
{
    linger();
    return real_fsync(fd);
}

int fdatasync(int fd)
{
    linger();
    return real_fdatasync(fd);
}

ssize_t pwrite64(int fd, const void *p, size_t n, off64_t at)
{
    if ((fcntl(fd, F_GETFL) & O_DSYNC) != 0) {
        linger();
    }
    return real_pwrite64(fd, p, n, at);
}
