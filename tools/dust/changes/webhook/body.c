#include "tools/dust/changes/webhook/body.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/common/unnamed_file.h"
#include "vfs/util/fd.h"

#define HEAD_SIZE ((size_t)1 << 20)

static int append_to_file(struct body *b, const char *text, size_t len, struct err *e)
{
    if (!b->has_file) {
        b->fd = open_unnamed(b->dir);
        b->has_file = b->fd >= 0;
    }
    if (!b->has_file || !fd_write_all(b->fd, text, len, (off_t)(b->size - HEAD_SIZE))) {
        return err_sys(e, errno, "cannot write a large transaction to a temporary file in %s", b->dir);
    }
    b->size += len;
    return DUST_OK;
}

int body_append(struct body *b, const char *text, size_t len, struct err *e)
{
    size_t n = len < HEAD_SIZE - b->head.len ? len : HEAD_SIZE - b->head.len;

    if (n != 0 && !buffer_append(&b->head, text, n)) {
        return out_of_memory(e);
    }
    b->size += n;
    return n < len ? append_to_file(b, text + n, len - n, e) : DUST_OK;
}

void body_truncate(struct body *b, uint64_t size)
{
    b->size = size;
    b->head.len = size < HEAD_SIZE ? (size_t)size : HEAD_SIZE;
    if (b->has_file && size <= HEAD_SIZE) {
        close(b->fd);
        b->has_file = false;
    }
}

/* Copies a range of the body, whose first HEAD_SIZE bytes are in memory and the rest in the file. */
int body_read(const struct body *b, uint64_t offset, void *out, size_t len, struct err *e)
{
    size_t done = 0;

    if (offset < b->head.len) {
        done = len < b->head.len - offset ? len : b->head.len - (size_t)offset;
        memcpy(out, b->head.data + offset, done);
    }
    while (done < len) {
        ssize_t n = pread(b->fd, (char *)out + done, len - done, (off_t)(offset + done - HEAD_SIZE));

        if (n <= 0) {
            return err_sys(e, n < 0 ? errno : EIO, "cannot read a temporary file in %s", b->dir);
        }
        done += (size_t)n;
    }
    return DUST_OK;
}

void body_release(struct body *b)
{
    body_truncate(b, 0);
    buffer_free(&b->head);
}
