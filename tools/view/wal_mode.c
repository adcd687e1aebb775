/* The view in WAL mode.
 *
 * Other members' commits are appended to the WAL, as another SQLite process would do, so no reader is waited for. A commit
 * is the write of the commit frame's page. If that fails, SQLite has not touched the index yet, and rolls back. The WAL is
 * never recovered, so the view's own frames need no checksums.
 *
 * A checkpoint copies nothing: the version that is shown becomes the base. The program's own checkpoints find their work
 * done, or are told that a reader is in the way.
 *
 * SQLite takes the database's EXCLUSIVE lock to close the WAL. It gets it only with an empty WAL, and the view does not
 * move until it is released. */
#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include "tools/view/byte_lock.h"
#include "tools/view/view_impl.h"
#include "vfs/util/bytes.h"
#include "vfs/util/clock.h"

#define CHECKPOINT_FRAMES 256U
#define WAL_KEPT_BYTES ((off_t)8 << 20)
#define FREEZE_MS 100U /* for the kernel to grant an EXCLUSIVE lock that the view has let through */
#define STALE_WITHIN_MS 100U
#define REFUSED_WITHIN_MS 2U

static uint64_t frame_offset(const struct view *v, uint32_t frame)
{
    return WAL_HEADER_BYTES + (uint64_t)(frame - 1) * (WAL_FRAME_HEADER_BYTES + v->page_size);
}

void wal_mode_start(struct view *v)
{
    assert(v->state == VIEW_IDLE);
    pthread_mutex_lock(&v->base_mutex);
    v->is_wal = true;
    view_set_base(v, v->shown, view_measure(v->shown, &v->page_size));
    pthread_mutex_unlock(&v->base_mutex);
    (void)!ftruncate(v->fds[VIEW_WAL], 0);
    wal_index_reset(&v->index, v->page_size, (uint32_t)(v->base_size / v->page_size));
}

/* ---- checkpoints ---- */

struct replacement {
    struct view *v;
    uint64_t size;
};

static void replace_base(void *ctx)
{
    const struct replacement *r = ctx;

    pthread_mutex_lock(&r->v->base_mutex);
    view_set_base(r->v, r->v->shown, r->size);
    pthread_mutex_unlock(&r->v->base_mutex);
}

/* Only until a commit begins does the index describe `shown`. */
static bool checkpoint(struct view *v)
{
    struct replacement r = {.v = v};
    uint32_t page_size;

    if (v->state > VIEW_WRITING && v->state != VIEW_KEPT) {
        return false;
    }
    if (v->shown == v->base) {
        return true;
    }
    r.size = view_measure(v->shown, &page_size);
    if (r.size != 0 && wal_index_frames(&v->index) == wal_index_checkpointed(&v->index)) {
        replace_base(&r); /* the two have the same content */
    }
    return r.size != 0 && wal_index_checkpoint(&v->index, replace_base, &r);
}

static void checkpoint_if_due(struct view *v)
{
    if (wal_index_frames(&v->index) - wal_index_checkpointed(&v->index) >= CHECKPOINT_FRAMES) {
        checkpoint(v);
    }
}

static bool empty_wal(struct view *v)
{
    bool is_empty;

    if (!checkpoint(v) || !wal_index_lock(&v->index)) {
        return false;
    }
    is_empty = wal_index_restart(&v->index) && ftruncate(v->fds[VIEW_WAL], 0) == 0;
    wal_index_unlock(&v->index);
    return is_empty;
}

/* ---- showing other members' commits ---- */

struct changes {
    uint8_t *bits; /* one for each of SQLite's pages, from page 1 */
    uint32_t n_pages, page_size, highest;
};

static void note_change(void *ctx, uint64_t offset, uint64_t length)
{
    struct changes *c = ctx;

    for (uint64_t i = offset / c->page_size; i < c->n_pages && i * c->page_size < offset + length; i++) {
        c->bits[i / 8] |= (uint8_t)(1U << i % 8);
        c->highest = i > c->highest ? (uint32_t)i : c->highest;
    }
}

/* Leaves out page 1 if it is the only one and is the same, as after a change of the named locks. A new frame would make
 * the snapshots of the program's open transactions out of date. */
static bool is_unchanged(struct view *v, struct dfile *newest, const struct changes *c)
{
    uint8_t then[HEADER_SIZE], now[HEADER_SIZE];
    struct err e;

    return c->highest == 0 && member_api->read(v->shown, then, sizeof then, 0, &e) == DUST_OK &&
           member_api->read(newest, now, sizeof now, 0, &e) == DUST_OK && memcmp(then, now, sizeof now) == 0;
}

static int append_page(struct view *v, struct dfile *from, uint32_t pgno, uint32_t frame, struct err *e)
{
    uint64_t offset = (uint64_t)(pgno - 1) * v->page_size;
    int error, rv = member_api->read(from, v->page, v->page_size, offset, e);

    if (rv != DUST_OK) {
        return rv;
    }
    view_show_header(v, v->page, v->page_size, offset);
    error = write_whole(v->fds[VIEW_WAL], v->page, v->page_size, frame_offset(v, frame) + WAL_FRAME_HEADER_BYTES);
    if (error == 0 && !wal_index_add(&v->index, frame, pgno)) {
        error = ENOMEM;
    }
    return error == 0 ? DUST_OK : err_sys(e, error, "cannot show another member's commit to the program");
}

static int append_pages(struct view *v, struct dfile *newest, const struct changes *c, struct err *e)
{
    uint32_t frame, lock_page = LOCK_BYTE_PENDING / v->page_size;
    int rv = DUST_OK;

    /* The program's own frames would be overwritten. */
    assert(v->state == VIEW_IDLE || v->state == VIEW_ACQUIRING || !v->txn.has_written);
    wal_index_restart(&v->index);
    frame = wal_index_frames(&v->index);
    for (uint32_t i = 0; i <= c->highest && rv == DUST_OK; i += c->bits[i / 8] != 0 ? 1 : 8 - i % 8) {
        if ((c->bits[i / 8] >> i % 8 & 1) != 0 && i != lock_page) {
            rv = append_page(v, newest, i + 1, ++frame, e);
        }
    }
    if (rv == DUST_OK) {
        wal_index_commit(&v->index, frame, c->n_pages);
        v->behind_ms = clock_ms();
    }
    return rv;
}

/* With the WAL's write lock. */
static int show(struct view *v, struct dfile *newest, struct err *e)
{
    struct changes c = {.page_size = v->page_size};
    uint64_t size = view_measure(newest, &c.page_size);
    bool is_same;
    int rv;

    if (size == 0) {
        return err_set(e, DUST_IO, "cannot read the first page of the database");
    }
    if (c.page_size != v->page_size) {
        return err_set(e, DUST_REFUSED,
            "the database's page size has changed, so the program can neither write nor see new commits. Restart it");
    }
    c.n_pages = (uint32_t)(size / c.page_size);
    c.bits = calloc(c.n_pages / 8 + 1, 1);
    if (c.bits == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    c.bits[0] = 1;
    pthread_mutex_lock(&v->base_mutex);
    member_api->changes(v->shown, newest, note_change, &c);
    is_same = is_unchanged(v, newest, &c);
    pthread_mutex_unlock(&v->base_mutex);
    rv = is_same ? DUST_OK : append_pages(v, newest, &c, e);
    free(c.bits);
    return rv;
}

static bool move_to_newest(struct view *v)
{
    struct dfile *newest;
    bool is_shown = false;
    struct err e;

    if (member_api->is_newest(v->shown)) {
        return true;
    }
    newest = view_pin_newest(v);
    if (newest != NULL && wal_index_lock(&v->index)) {
        is_shown = show(v, newest, &e) == DUST_OK;
        wal_index_unlock(&v->index);
        if (is_shown) {
            view_set_shown(v, newest);
            checkpoint_if_due(v);
        } else {
            view_complain(v, 0, e.text);
        }
    }
    view_release(v, newest);
    return is_shown;
}

static bool is_frozen(const struct view *v)
{
    return clock_ms() < v->frozen_until_ms ||
           byte_lock_conflicts(v->fds[VIEW_DATABASE], F_RDLCK, LOCK_BYTE_SHARED, LOCK_BYTES_SHARED);
}

bool wal_mode_catch_up(struct view *v)
{
    return member_api->is_newest(v->shown) ||
           ((v->state == VIEW_IDLE || v->state == VIEW_ACQUIRING || v->state == VIEW_KEPT) && !is_frozen(v) &&
               move_to_newest(v));
}

/* ---- the program's transactions ---- */

/* If the writer died before it had indexed its commit, that is shown like another member's. */
static void end_writing(struct view *v)
{
    uint64_t now = clock_ms();
    bool found_stale = v->state == VIEW_WRITING && !v->txn.has_written && !v->txn.was_kept &&
                       now - v->txn.granted_ms <= REFUSED_WITHIN_MS && now - v->behind_ms <= STALE_WITHIN_MS;

    if (v->state == VIEW_COMMITTED && wal_index_frames(&v->index) >= v->txn.commit_frame) {
        view_set_shown(v, v->writer);
    }
    view_end(v, found_stale);
}

static void end_if_writer_is_gone(struct view *v)
{
    if (view_grant_is_old(v) && wal_index_lock(&v->index)) {
        wal_index_unlock(&v->index);
        v->txn.has_lapsed = v->state == VIEW_WRITING && !v->txn.has_written;
        end_writing(v);
    }
}

static int begin_writing(struct view *v)
{
    int error;

    end_if_writer_is_gone(v);
    if (wal_index_is_locked(&v->index)) {
        return EAGAIN;
    }
    error = view_begin(v);
    if (error == 0 && !move_to_newest(v)) {
        view_end(v, false);
        return EAGAIN;
    }
    if (error == 0) {
        v->txn.granted_ms = clock_ms();
        checkpoint_if_due(v);
    }
    return error;
}

static bool covers(const struct flock *lock, off_t byte)
{
    return lock->l_start <= byte && (lock->l_len == 0 || byte < lock->l_start + lock->l_len);
}

int wal_mode_lock_index(struct view *v, const struct flock *lock)
{
    if (lock->l_type == F_UNLCK && lock->l_start == WAL_LOCK_WRITE &&
        (v->state == VIEW_WRITING || v->state == VIEW_COMMITTED || v->state == VIEW_FAILED)) {
        end_writing(v);
    }
    if (lock->l_type != F_WRLCK) {
        return 0;
    }
    if (covers(lock, WAL_LOCK_RECOVER) || covers(lock, WAL_LOCK_READ_0)) {
        return EAGAIN;
    }
    if (covers(lock, WAL_LOCK_CHECKPOINT)) {
        checkpoint(v);
    }
    return covers(lock, WAL_LOCK_WRITE) ? begin_writing(v) : 0;
}

int wal_mode_lock_database(struct view *v, const struct flock *lock)
{
    v->frozen_until_ms = 0;
    if (lock->l_type != F_WRLCK || lock->l_start != LOCK_BYTE_SHARED) {
        return 0;
    }
    end_if_writer_is_gone(v);
    if (v->state == VIEW_KEPT) {
        view_end(v, false);
    }
    if (v->state != VIEW_IDLE || !empty_wal(v)) {
        return EAGAIN;
    }
    v->frozen_until_ms = clock_ms() + FREEZE_MS;
    return 0;
}

static int copy_frame(struct view *v, uint32_t frame, struct err *e)
{
    uint8_t header[WAL_FRAME_HEADER_BYTES];
    struct iovec parts[] = {{header, sizeof header}, {v->page, v->page_size}};
    uint32_t pgno;

    if (preadv(v->fds[VIEW_WAL], parts, 2, (off_t)frame_offset(v, frame)) != (ssize_t)(sizeof header + v->page_size)) {
        return err_set(e, DUST_IO, "cannot read the program's transaction back from its WAL");
    }
    pgno = get_be32(header);
    if (pgno == 0) {
        return err_set(e, DUST_IO, "the program's WAL has a frame without a page number");
    }
    return pgno <= v->txn.commit_pages
               ? member_api->write(v->writer, v->page, v->page_size, (uint64_t)(pgno - 1) * v->page_size, e)
               : DUST_OK;
}

/* The frames count by their place, which covers savepoints and frames that were written again. */
static int commit(struct view *v)
{
    struct err e;
    int rv = DUST_OK;

    view_set_state(v, VIEW_COMMITTING);
    pthread_mutex_unlock(&v->mutex); /* nothing else uses `page` or `txn` in this state */
    for (uint32_t frame = wal_index_frames(&v->index) + 1; frame <= v->txn.commit_frame && rv == DUST_OK; frame++) {
        rv = copy_frame(v, frame, &e);
    }
    pthread_mutex_lock(&v->mutex);
    return rv == DUST_OK ? view_commit(v, v->txn.commit_pages) : view_fail(v, &e);
}

int wal_mode_write(struct view *v, const uint8_t *bytes, size_t n, uint64_t offset)
{
    uint64_t frame_bytes = WAL_FRAME_HEADER_BYTES + v->page_size;
    int error;

    if (v->state == VIEW_COMMITTED) { /* SQLite corrects checksums, or pads the WAL */
        return offset + n <= frame_offset(v, v->txn.commit_frame + 1) ||
                       wal_index_frames(&v->index) < v->txn.commit_frame
                   ? write_whole(v->fds[VIEW_WAL], bytes, n, offset)
                   : view_refuse_exclusive_mode(v);
    }
    if (v->txn.has_lapsed && wal_index_is_locked(&v->index) && view_resume(v) != 0) {
        return EIO;
    }
    if (v->state != VIEW_WRITING) {
        return v->state == VIEW_FAILED ? EIO : view_refuse_exclusive_mode(v);
    }
    v->txn.has_written = true;
    error = write_whole(v->fds[VIEW_WAL], bytes, n, offset);
    if (error != 0 || offset < WAL_HEADER_BYTES) {
        v->txn.commit_frame = 0;
        return error;
    }
    if ((offset - WAL_HEADER_BYTES) % frame_bytes == 0 && n >= 8) {
        v->txn.commit_pages = get_be32(bytes + 4);
        v->txn.commit_frame = v->txn.commit_pages != 0 ? (uint32_t)((offset - WAL_HEADER_BYTES) / frame_bytes) + 1 : 0;
    }
    return v->txn.commit_frame != 0 && offset + n == frame_offset(v, v->txn.commit_frame + 1) ? commit(v) : 0;
}

void wal_mode_tick(struct view *v, bool is_quiet)
{
    struct stat wal;

    end_if_writer_is_gone(v);
    wal_mode_catch_up(v);
    if (v->state != VIEW_IDLE || !is_quiet ||
        (v->shown == v->base && wal_index_frames(&v->index) < CHECKPOINT_FRAMES)) {
        return;
    }
    if (checkpoint(v) && fstat(v->fds[VIEW_WAL], &wal) == 0 && wal.st_size > WAL_KEPT_BYTES) {
        empty_wal(v);
    }
}
