#include "tools/dust/run/view/proxy_write.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/sendfile.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "vfs/util/fd.h"

#define PIECE_BYTES (4U << 20)
#define ALIGNMENT 4096U /* for O_DIRECT */
#define OWN_OFFSET (-1) /* for pwritev2: the descriptor's */

struct write_call {
    struct iovec parts[IOV_MAX]; /* in the caller's memory */
    size_t n_parts;
    size_t part, done; /* the next byte to be written: its part, and its place in that */
    off_t offset;
    int how; /* the flags of pwritev2 */
};

static int flags_of_call(const struct caller *c)
{
    return c->call == SYS_pwritev2 ? (int)c->args[5] : 0;
}

bool proxy_write_is_synchronous(const struct caller *c, int flags)
{
    return (flags & O_DSYNC) != 0 || (flags_of_call(c) & (RWF_DSYNC | RWF_SYNC)) != 0;
}

/* Describes any of the write calls as a list of buffers and an offset. Returns 0 or an errno value. */
static int read_arguments(const struct caller *c, struct write_call *out)
{
    bool has_offset = c->call != SYS_write && c->call != SYS_writev;

    out->part = out->done = 0;
    out->offset = has_offset ? (off_t)c->args[3] : OWN_OFFSET;
    out->how = flags_of_call(c);
    if (has_offset && out->offset < 0 && c->call != SYS_pwritev2) {
        return EINVAL;
    }
    if (c->call == SYS_write || c->call == SYS_pwrite64) {
        out->n_parts = 1;
        out->parts[0] =
            (struct iovec){(void *)(uintptr_t)c->args[1], c->args[2]}; /* NOLINT(performance-no-int-to-ptr) */
        return 0;
    }
    out->n_parts = (unsigned)c->args[2];
    if (out->n_parts > IOV_MAX) {
        return EINVAL;
    }
    return caller_read(c, c->args[1], out->parts, out->n_parts * sizeof out->parts[0]) ? 0 : errno;
}

/* Copies the next piece of the data. Returns its length, or -1 with errno. */
static ssize_t gather(const struct caller *c, struct write_call *call, char *piece)
{
    size_t length = 0;

    while (call->part < call->n_parts && length < PIECE_BYTES) {
        const struct iovec *part = &call->parts[call->part];
        size_t left = part->iov_len - call->done, room = PIECE_BYTES - length;
        size_t n = left < room ? left : room;

        if (n != 0 && !caller_read(c, (uintptr_t)part->iov_base + call->done, piece + length, n)) {
            return -1;
        }
        length += n;
        call->done += n;
        if (call->done == part->iov_len) {
            call->part++;
            call->done = 0;
        }
    }
    return (ssize_t)length;
}

/* Copies the caller's data to `fd`, a piece at a time, and returns an answer. As the kernel does, this reports an error
 * only if nothing was written. */
static int64_t write_pieces(const struct caller *c, struct write_call *call, int fd, char *piece)
{
    int64_t total = 0;

    for (;;) {
        ssize_t length = gather(c, call, piece), n = length;

        if (length > 0) {
            off_t offset = call->offset == OWN_OFFSET ? OWN_OFFSET : call->offset + total;

            n = pwritev2(fd, &(struct iovec){piece, (size_t)length}, 1, offset, call->how);
        }
        if (n < 0) {
            return total != 0 ? total : -errno;
        }
        total += n;
        if (n < PIECE_BYTES) {
            return total;
        }
    }
}

/* Returns a descriptor that shares its offset with the caller's, or -1. */
static int borrow_descriptor(const struct caller *c, int number)
{
    int process = (int)syscall(SYS_pidfd_open, caller_process(c), 0);
    int fd = process >= 0 ? (int)syscall(SYS_pidfd_getfd, process, number, 0) : -1;

    fd_close(process);
    return fd;
}

/* Makes the write through the caller's own descriptor if that can be borrowed, and otherwise through a new one. Returns
 * an answer. */
static int64_t write_with(const struct caller *c, struct write_call *call, int flags, char *piece)
{
    int fd = borrow_descriptor(c, (int)c->args[0]);
    bool is_repeated = false;
    uint64_t offset;
    int64_t answer;

    /* A new descriptor cannot move the caller's offset. So write at that offset, and let the kernel write the same
     * bytes again. */
    if (fd < 0 && call->offset == OWN_OFFSET && (flags & O_APPEND) == 0 && (call->how & RWF_APPEND) == 0) {
        if (!caller_offset(c, (int)c->args[0], &offset)) {
            return -errno;
        }
        call->offset = (off_t)offset;
        is_repeated = true;
    }
    if (fd < 0) {
        fd = caller_open_descriptor(c, (int)c->args[0], flags & (O_ACCMODE | O_APPEND | O_SYNC | O_DIRECT));
    }
    if (fd < 0) {
        return -errno;
    }
    answer = write_pieces(c, call, fd, piece);
    close(fd);
    return answer >= 0 && is_repeated ? ANSWER_PASS : answer;
}

/* Makes the caller's write in its place, by copying the data out of its memory through a buffer of this process. */
int64_t proxy_write(const struct caller *c, int flags)
{
    struct write_call call;
    int error = read_arguments(c, &call);
    int64_t answer;
    char *piece;

    if (error != 0) {
        return -error;
    }
    piece = aligned_alloc(ALIGNMENT, PIECE_BYTES);
    if (piece == NULL) {
        return -ENOMEM;
    }
    answer = write_with(c, &call, flags, piece);
    free(piece);
    return answer;
}

/* ---- copies ---- */

/* An offset that a call reads from the caller's memory and advances there. */
struct offset_argument {
    uint64_t address; /* 0: the call uses the descriptor's offset */
    off_t value;
};

static bool read_offset(const struct caller *c, struct offset_argument *o)
{
    return o->address == 0 || caller_read(c, o->address, &o->value, sizeof o->value);
}

static bool write_offset(const struct caller *c, const struct offset_argument *o)
{
    return o->address == 0 || caller_write(c, o->address, &o->value, sizeof o->value);
}

static off_t *pointer_to(struct offset_argument *o)
{
    return o->address != 0 ? &o->value : NULL;
}

/* Makes the caller's sendfile or copy_file_range on descriptors of this process, and writes the new offsets back.
 * Returns an answer. */
static int64_t copy_between(const struct caller *c, int from, int to)
{
    bool is_sendfile = c->call == SYS_sendfile;
    struct offset_argument source = {.address = c->args[is_sendfile ? 2 : 1]};
    struct offset_argument target = {.address = is_sendfile ? 0 : c->args[3]};
    ssize_t n;

    if (!read_offset(c, &source) || !read_offset(c, &target)) {
        return -EFAULT;
    }
    if (is_sendfile) {
        n = sendfile(to, from, pointer_to(&source), c->args[3]);
    } else {
        n = copy_file_range(from, pointer_to(&source), to, pointer_to(&target), c->args[4], (unsigned)c->args[5]);
    }
    if (n < 0) {
        return -errno;
    }
    return write_offset(c, &source) && write_offset(c, &target) ? n : -EFAULT;
}

int64_t proxy_copy(const struct caller *c, int from, int to)
{
    int own_from = borrow_descriptor(c, from), own_to = borrow_descriptor(c, to);
    int64_t answer = own_from >= 0 && own_to >= 0 ? copy_between(c, own_from, own_to) : -EINVAL;

    fd_close(own_from);
    fd_close(own_to);
    return answer;
}
