#include "tools/dust/run/view/copy.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "tools/dust/common/member_file.h"
#include "tools/dust/common/unnamed_file.h"
#include "tools/dust/run/view/sqlite_file.h"
#include "vfs/util/bytes.h"
#include "vfs/util/fd.h"

#define BLOCK_BYTES 4096U
#define RUN_BLOCKS 16U
#define SPARE_BYTES ((uint64_t)64 << 20) /* that a copy leaves free, besides as much as it takes itself */

static uint64_t block_after(uint64_t offset)
{
    return (offset + BLOCK_BYTES - 1) / BLOCK_BYTES;
}

int write_whole(int fd, const uint8_t *bytes, size_t n, uint64_t offset)
{
    return fd_write_all(fd, bytes, n, (off_t)offset) ? 0 : errno;
}

static void add_to_field(uint8_t *bytes, size_t n, uint64_t offset, uint64_t field, uint32_t more)
{
    if (offset <= field && field + 4 <= offset + n) {
        put_be32(bytes + (field - offset), get_be32(bytes + (field - offset)) + more);
    }
}

void header_form_apply(struct header_form form, uint8_t *bytes, size_t n, uint64_t offset)
{
    for (uint64_t at = AT_WRITE_VERSION; at <= AT_READ_VERSION; at++) {
        if (offset <= at && at < offset + n) {
            bytes[at - offset] = form.is_wal ? 2 : 1;
        }
    }
    add_to_field(bytes, n, offset, AT_COUNTER, form.counter_offset);
    add_to_field(bytes, n, offset, AT_VALID_FOR, form.counter_offset);
}

/* ---- with the mutex ---- */

/* Releases the mutex, after noting whether the file has become whole. Returns `error`. */
static int unlock(struct copy *c, int error)
{
    if (c->missing.count == 0) {
        block_set_free(&c->missing);
        c->is_whole = true;
    }
    pthread_mutex_unlock(&c->mutex);
    return error;
}

static int read_source(struct copy *c, uint8_t *out, size_t n, uint64_t offset)
{
    struct err e;

    if (member_api->read(c->source, out, n, offset, &e) != DUST_OK) {
        return ESTALE; /* SQLite would report EIO as a malformed database */
    }
    header_form_apply(c->form, out, n, offset);
    return 0;
}

/* Copies up to RUN_BLOCKS blocks from the source into the file. */
static int transfer(struct copy *c, uint64_t first, uint64_t end)
{
    uint8_t bytes[RUN_BLOCKS * BLOCK_BYTES];
    uint64_t from = first * BLOCK_BYTES, to = end * BLOCK_BYTES < c->size ? end * BLOCK_BYTES : c->size;
    int error;

    assert(end - first <= RUN_BLOCKS);
    error = from < to ? read_source(c, bytes, to - from, from) : 0;
    if (error == 0 && from < to) {
        error = write_whole(c->fd, bytes, to - from, from);
    }
    if (error == 0) {
        block_set_remove(&c->missing, first, end);
    }
    return error;
}

static bool can_be_filled(const struct copy *c, uint64_t block)
{
    return block_set_has(&c->missing, block) && !block_set_has(&c->changed, block);
}

/* Fills the missing blocks from `first` to before `end`, in runs. It goes on after any failure but a full disk, and
 * returns the last one. */
static int fill(struct copy *c, uint64_t first, uint64_t end)
{
    int result = 0;

    for (uint64_t at, stop = first; result != ENOSPC && (at = block_set_next(&c->missing, stop, end)) < end;) {
        /* A block that is both missing and changed is lost: the source no longer has what readers need. */
        int error = ESTALE;

        stop = at + 1;
        if (can_be_filled(c, at)) {
            while (stop < end && stop - at < RUN_BLOCKS && can_be_filled(c, stop)) {
                stop++;
            }
            error = transfer(c, at, stop);
        }
        result = error != 0 ? error : result;
    }
    return result;
}

/* Marks a range as changed. With `has_readers`, it first saves the present content of missing blocks into the file. */
static int mark(struct copy *c, uint64_t offset, uint64_t length, bool has_readers)
{
    if (has_readers) {
        fill(c, offset / BLOCK_BYTES, block_after(offset + length));
    }
    return length == 0 || block_set_add(&c->changed, offset / BLOCK_BYTES, block_after(offset + length)) ? 0 : ENOMEM;
}

static int set_size(struct copy *c, uint64_t size)
{
    struct stat st;

    if (fstat(c->fd, &st) != 0 || ((uint64_t)st.st_size != size && ftruncate(c->fd, (off_t)size) != 0)) {
        return errno;
    }
    block_set_remove(&c->missing, block_after(size), UINT64_MAX);
    return 0;
}

/* Refuses a size for which the disk has no room. A gap costs the program nothing, but a commit fills it with pages. */
static int check_growth(const struct copy *c, uint64_t size)
{
    struct statvfs disk;
    struct stat st;
    uint64_t room;

    if (size <= c->size + SPARE_BYTES) {
        return 0;
    }
    if (fstat(c->fd, &st) != 0 || fstatvfs(c->fd, &disk) != 0) {
        return errno;
    }
    room = (uint64_t)st.st_blocks * S_BLKSIZE + (uint64_t)disk.f_bfree * disk.f_frsize;
    return size <= c->size + SPARE_BYTES + room ? 0 : ENOSPC;
}

/* ---- the interface ---- */

int copy_open(struct copy *c, const char *directory, struct dfile *source, uint64_t size, bool is_wal)
{
    struct statvfs disk;

    *c = (struct copy){.source = source, .size = size, .form = {.is_wal = is_wal}, .is_whole = size == 0};
    pthread_mutex_init(&c->mutex, NULL);
    c->fd = open_unnamed(directory);
    if (c->fd < 0 || fstatvfs(c->fd, &disk) != 0 || ftruncate(c->fd, (off_t)size) != 0) {
        return errno;
    }
    c->has_room = (uint64_t)disk.f_bavail * disk.f_frsize >= 2 * size + SPARE_BYTES;
    return block_set_add(&c->missing, 0, block_after(size)) ? 0 : ENOMEM;
}

void copy_close(struct copy *c)
{
    if (c->source == NULL) {
        return;
    }
    fd_close(c->fd);
    block_set_free(&c->missing);
    block_set_free(&c->changed);
    pthread_mutex_destroy(&c->mutex);
}

void copy_set_source(struct copy *c, struct dfile *source, uint64_t size)
{
    pthread_mutex_lock(&c->mutex);
    c->source = source;
    c->size = size;
    unlock(c, 0);
}

void copy_set_form(struct copy *c, struct header_form form)
{
    pthread_mutex_lock(&c->mutex);
    c->form = form;
    unlock(c, 0);
}

int copy_fill(struct copy *c, uint64_t offset, uint64_t length)
{
    pthread_mutex_lock(&c->mutex);
    return unlock(c, fill(c, offset / BLOCK_BYTES, block_after(offset + length)));
}

bool copy_lacks(struct copy *c, uint64_t offset, uint64_t length)
{
    uint64_t end = block_after(offset + length);
    bool lacks;

    pthread_mutex_lock(&c->mutex);
    lacks = block_set_next(&c->missing, offset / BLOCK_BYTES, end) < end;
    unlock(c, 0);
    return lacks;
}

/* Reads a range of the copy as the program is to see it, also where its blocks have not been filled yet. */
int copy_read(struct copy *c, uint8_t *out, size_t *n, uint64_t offset)
{
    ssize_t got;
    uint64_t end;
    int error;

    pthread_mutex_lock(&c->mutex);
    got = pread(c->fd, out, *n, (off_t)offset);
    error = got < 0 ? errno : 0;
    *n = got < 0 ? 0 : (size_t)got;
    end = offset + *n;

    /* The file has holes where blocks are missing, so those parts are read from the source. */
    for (uint64_t at = offset, stop; at < end && error == 0; at = stop) {
        stop = block_after(at + 1) * BLOCK_BYTES < end ? block_after(at + 1) * BLOCK_BYTES : end;
        if (block_set_has(&c->missing, at / BLOCK_BYTES)) {
            error = can_be_filled(c, at / BLOCK_BYTES) ? read_source(c, out + (at - offset), stop - at, at) : ESTALE;
        }
    }
    return unlock(c, error);
}

int copy_mark(struct copy *c, uint64_t offset, uint64_t length, bool has_readers)
{
    pthread_mutex_lock(&c->mutex);
    return unlock(c, mark(c, offset, length, has_readers));
}

void copy_compare(struct copy *c, struct dfile *newer, uint64_t size, direct_changed_fn changed, void *ctx)
{
    pthread_mutex_lock(&c->mutex);

    /* The first page always counts as changed, because it has the change counter. */
    changed(ctx, 0, 1);
    member_api->changes(c->source, newer, changed, ctx);
    if (size != c->size) {
        changed(ctx, size < c->size ? size : c->size, size < c->size ? c->size - size : size - c->size);
    }
    unlock(c, 0);
}

/* Makes a write of the program's in the copy, and marks its blocks as changed. A block that is written in part needs
 * the rest first. */
int copy_write(struct copy *c, const uint8_t *bytes, size_t n, uint64_t offset)
{
    uint64_t first = offset / BLOCK_BYTES, end = block_after(offset + n);
    int error;

    pthread_mutex_lock(&c->mutex);
    error = check_growth(c, offset + n);
    if (error == 0 && (n % BLOCK_BYTES != 0 || offset % BLOCK_BYTES != 0)) {
        error = fill(c, first, end);
    }
    if (error == 0) {
        error = mark(c, offset, n, false);
    }
    if (error == 0) {
        error = write_whole(c->fd, bytes, n, offset);
    }
    if (error == 0) {
        block_set_remove(&c->missing, first, end);
    }
    return unlock(c, error);
}

/* Sets the copy's size for the program, and marks the range between the source's size and the new one as changed. */
int copy_truncate(struct copy *c, uint64_t size)
{
    int error = 0;

    pthread_mutex_lock(&c->mutex);
    if (size < c->size) {
        /* The part of the last block that stays has to be in the file before that block is marked. */
        error = size % BLOCK_BYTES != 0 ? fill(c, size / BLOCK_BYTES, block_after(size)) : 0;
        if (error == 0) {
            error = mark(c, size, c->size - size, false);
        }
    } else {
        error = check_growth(c, size);
        if (error == 0) {
            error = mark(c, c->size, size - c->size, true);
        }
    }
    return unlock(c, error == 0 ? set_size(c, size) : error);
}

bool copy_is_stale(struct copy *c)
{
    bool is_stale;

    pthread_mutex_lock(&c->mutex);
    is_stale = c->changed.count != 0;
    unlock(c, 0);
    return is_stale;
}

bool copy_source_has(struct copy *c, const uint8_t *bytes, size_t n, uint64_t offset)
{
    uint8_t source[PAGE_SIZE_MAX];
    int error;

    pthread_mutex_lock(&c->mutex);
    error = unlock(c, offset + n <= c->size ? read_source(c, source, n, offset) : ERANGE);
    if (offset == 0 && n >= HEADER_BYTES) {
        memcpy(source + AT_COUNTER, bytes + AT_COUNTER, sizeof(uint32_t));
        memcpy(source + AT_VALID_FOR, bytes + AT_VALID_FOR, HEADER_BYTES - AT_VALID_FOR);
    }
    return error == 0 && memcmp(source, bytes, n) == 0;
}

/* Takes the leaves of the source's free list out of a set of pages, which counts from 0. A trunk page of that list has the
 * number of the next, the count of its leaves, and their numbers. The list may be damaged. */
static void remove_free_pages(struct copy *c, struct block_set *pages, uint32_t page_size, uint8_t *page)
{
    int error = read_source(c, page, sizeof(uint32_t), AT_FREE);

    for (uint64_t left = c->size / page_size; error == 0 && get_be32(page) != 0 && left > 0; left--) {
        error = read_source(c, page, page_size, (uint64_t)(get_be32(page) - 1) * page_size);
        for (size_t i = 0; error == 0 && i < get_be32(page + 4) && 8 + 4 * i < page_size; i++) {
            uint64_t leaf = get_be32(page + 8 + 4 * i) - 1;

            block_set_remove(pages, leaf, leaf + 1);
        }
    }
}

bool copy_has_source_pages(struct copy *c, uint32_t page_size, uint8_t *page)
{
    struct block_set pages = {.count = 0};
    bool is_equal = true;
    uint64_t end;

    pthread_mutex_lock(&c->mutex);
    end = block_after(c->size);
    for (uint64_t at = 0; is_equal && (at = block_set_next(&c->changed, at, end)) < end; at++) {
        is_equal = block_set_add(&pages, at * BLOCK_BYTES / page_size, ((at + 1) * BLOCK_BYTES - 1) / page_size + 1);
    }
    remove_free_pages(c, &pages, page_size, page);
    end = c->size / page_size;
    unlock(c, 0);
    for (uint64_t at = 0; is_equal && (at = block_set_next(&pages, at, end)) < end; at++) {
        size_t n = page_size;

        is_equal = copy_read(c, page, &n, at * page_size) == 0 && n == page_size && copy_source_has(c, page, n, at * n);
    }
    block_set_free(&pages);
    return is_equal;
}

/* Copies each changed block from the source into the file, in runs, and gives the file the source's size. */
int copy_update(struct copy *c)
{
    uint64_t end;
    int error = 0;

    pthread_mutex_lock(&c->mutex);
    end = block_after(c->size);
    for (uint64_t at, stop = 0; error == 0 && (at = block_set_next(&c->changed, stop, end)) < end;) {
        for (stop = at + 1; stop - at < RUN_BLOCKS && block_set_has(&c->changed, stop);) {
            stop++;
        }
        error = transfer(c, at, stop);
        if (error == 0) {
            block_set_remove(&c->changed, at, stop);
        }
    }
    if (error == 0) {
        error = set_size(c, c->size);
    }
    if (error == 0) {
        /* The changed blocks beyond the source's end have just been cut off. */
        block_set_remove(&c->changed, end, UINT64_MAX);
    }
    return unlock(c, error);
}

int copy_accept(struct copy *c)
{
    pthread_mutex_lock(&c->mutex);
    block_set_remove(&c->changed, 0, UINT64_MAX);
    return unlock(c, set_size(c, c->size));
}
