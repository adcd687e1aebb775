/* A preloaded library that alters SQLite's calls on files. The program sets these variables, through ctypes. */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdint.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#define PAGE_BYTES 4096
#define FRAME_HEADER_BYTES 24

int repeats;                    /* the first answer to each call is discarded, as by a kernel that restarts it */
int scramble_from, scramble_to; /* these bytes of the first page are changed, as by a cipher */
int commit_pages;               /* replaces the size in a commit frame */
int dies_at, fails_at;          /* count the flushes and deletes down */
int hides_pager;                /* pages are written from another buffer, as by an unknown SQLite */

static long call(long number, long a, long b, long c, long d)
{
    if (repeats) {
        syscall(number, a, b, c, d);
    }
    return syscall(number, a, b, c, d);
}

static int step(long number, long a, long b)
{
    if (dies_at > 0 && --dies_at == 0) {
        raise(SIGKILL);
    }
    if (fails_at > 0 && --fails_at == 0) {
        errno = EIO;
        return -1;
    }
    return (int)call(number, a, b, 0, 0);
}

ssize_t altered_pwrite(int fd, const uint8_t *bytes, size_t n, off_t offset) __asm__("pwrite64");
ssize_t altered_pwrite(int fd, const uint8_t *bytes, size_t n, off_t offset)
{
    static uint8_t copy[2 * PAGE_BYTES];
    int is_journal = offset % 8 != 0;

    if (n == PAGE_BYTES && scramble_to != 0 && !is_journal && memcmp(bytes, "SQLite format 3", 16) == 0) {
        bytes = memcpy(copy, bytes, n);
        for (int i = scramble_from; i < scramble_to; i++) {
            copy[i] ^= 0x5a;
        }
    } else if (n == FRAME_HEADER_BYTES && commit_pages != 0 && bytes[7] != 0) {
        bytes = memcpy(copy, bytes, n);
        memcpy(copy + 4, &(uint32_t){__builtin_bswap32((uint32_t)commit_pages)}, sizeof(uint32_t));
    } else if (n == PAGE_BYTES && hides_pager) {
        bytes = memcpy(copy, bytes, n);
    }
    return call(SYS_pwrite64, fd, (long)bytes, (long)n, offset);
}

int altered_ftruncate(int fd, off_t size) __asm__("ftruncate64");
int altered_ftruncate(int fd, off_t size)
{
    return (int)call(SYS_ftruncate, fd, size, 0, 0);
}

int altered_fcntl(int fd, int command, long argument) __asm__("fcntl64");
int altered_fcntl(int fd, int command, long argument)
{
    return (int)(command == F_SETLK ? call(SYS_fcntl, fd, command, argument, 0)
                                    : syscall(SYS_fcntl, fd, command, argument));
}

int altered_fdatasync(int fd) __asm__("fdatasync");
int altered_fdatasync(int fd)
{
    return step(SYS_fdatasync, fd, 0);
}

int altered_unlink(const char *path) __asm__("unlink");
int altered_unlink(const char *path)
{
    return step(SYS_unlinkat, AT_FDCWD, (long)path);
}
