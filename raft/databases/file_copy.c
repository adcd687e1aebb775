#include "raft/databases/file_copy.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "vfs/paths/ownership.h"
#include "vfs/util/fd.h"
#include "vfs/util/off_stack.h"

#define PIECE_BYTES 16384

/* Copies the whole file, and flushes the copy. Returns 0 or an errno value. */
static int copy_bytes(int source, int target)
{
    OFF_STACK(char, piece, PIECE_BYTES);
    ssize_t n;

    for (off_t at = 0; (n = pread(source, piece, PIECE_BYTES, at)) > 0; at += n) {
        errno = ENOSPC; /* for a short write */
        if (pwrite(target, piece, (size_t)n, at) != n) {
            return errno;
        }
    }
    return n == 0 && fsync(target) == 0 ? 0 : errno;
}

/* Copies a file to the path `spare`. `from` is its path, and `source` its descriptor. Returns 0 or an errno value. */
static int write_spare(const char *from, int source, const char *spare)
{
    int target, errnum;

    unlink(spare);
    target = fd_high(open(spare, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    if (target < 0) {
        return errno;
    }
    ownership_copy(from, target);
    errnum = copy_bytes(source, target);
    close(target);
    return errnum;
}

/* Copies a file to `spare` and then renames that to `to`, so that `to` is never a partial copy. */
int file_copy(const char *from, const char *spare, const char *to, struct err *e)
{
    int source = fd_high(open(from, O_RDONLY | O_CLOEXEC | O_NOFOLLOW)), errnum;

    if (source < 0) {
        return err_sys(e, errno, "cannot read %s", from);
    }
    errnum = write_spare(from, source, spare);
    close(source);
    if (errnum == 0 && rename(spare, to) != 0) {
        errnum = errno;
    }
    if (errnum != 0) {
        unlink(spare);
        return err_sys(e, errnum, "cannot copy %s to %s", from, to);
    }
    return DUST_OK;
}

/* Do the two files have the same length and content? False also if a read fails. */
static bool has_equal_bytes(int a, int b)
{
    OFF_STACK(char, of_a, PIECE_BYTES);
    OFF_STACK(char, of_b, PIECE_BYTES);

    for (off_t at = 0;;) {
        ssize_t n = pread(a, of_a, PIECE_BYTES, at);

        if (n < 0 || pread(b, of_b, PIECE_BYTES, at) != n || memcmp(of_a, of_b, (size_t)n) != 0) {
            return false;
        }
        if (n == 0) {
            return true;
        }
        at += n;
    }
}

bool file_copy_is_equal(const char *a, const char *b)
{
    int fd_a = fd_high(open(a, O_RDONLY | O_CLOEXEC | O_NOFOLLOW));
    int fd_b = fd_high(open(b, O_RDONLY | O_CLOEXEC | O_NOFOLLOW));
    bool is_equal = fd_a >= 0 && fd_b >= 0 && has_equal_bytes(fd_a, fd_b);

    fd_close(fd_a);
    fd_close(fd_b);
    return is_equal;
}
