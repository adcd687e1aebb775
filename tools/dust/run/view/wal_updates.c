/* What the view does to the program's WAL by itself: it appends the commits of others, so that no reader is waited for, and
 * makes checkpoints. Those take their pages from the version that is shown, and spare the program a trap for each. */
#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/dust/run/view/view_impl.h"
#include "vfs/format/mark.h"
#include "vfs/util/byte_lock.h"
#include "vfs/util/clock.h"

#define CHECKPOINT_FRAMES 256U
#define ERASURE_CHECK_MS 1000U
#define WAL_KEPT_BYTES ((off_t)8 << 20)

void wal_reset(struct view *v)
{
    (void)!ftruncate(v->fds[VIEW_WAL], 0);
    wal_index_reset(&v->index, v->facts.page_size, (uint32_t)(v->facts.size / v->facts.page_size));
    v->is_exclusive = false;
}

/* ---- checkpoints ---- */

static bool update_copy(void *copy)
{
    return copy_update(copy) == 0;
}

/* Only until a commit begins does the index describe `shown`. */
bool wal_checkpoint(struct view *v)
{
    return v->state <= VIEW_WRITING && !v->is_exclusive &&
           (!copy_is_stale(&v->copy) || wal_index_checkpoint(&v->index, update_copy, &v->copy));
}

void wal_checkpoint_if_due(struct view *v)
{
    if (wal_index_frames(&v->index) - wal_index_checkpointed(&v->index) >= CHECKPOINT_FRAMES) {
        wal_checkpoint(v);
    }
}

/* The view's locks on the database and the index. The first keeps out a connection that would not use the second. */
static bool lock_to_write(struct view *v)
{
    if (!byte_lock(v->fds[VIEW_DATABASE], F_RDLCK, LOCK_BYTE_SHARED, LOCK_BYTES_SHARED)) {
        return false;
    }
    if (wal_index_lock(&v->index)) {
        return true;
    }
    byte_lock(v->fds[VIEW_DATABASE], F_UNLCK, LOCK_BYTE_SHARED, LOCK_BYTES_SHARED);
    return false;
}

static void unlock(struct view *v)
{
    wal_index_unlock(&v->index);
    byte_lock(v->fds[VIEW_DATABASE], F_UNLCK, LOCK_BYTE_SHARED, LOCK_BYTES_SHARED);
}

/* After a checkpoint. Returns whether the WAL is empty now. */
static bool empty_wal(struct view *v)
{
    bool is_empty;

    if (!lock_to_write(v)) {
        return false;
    }
    is_empty = wal_index_restart(&v->index) && ftruncate(v->fds[VIEW_WAL], 0) == 0;
    unlock(v);
    return is_empty;
}

/* Makes a checkpoint while no transaction is open, and empties a WAL that has grown large. */
void wal_tidy(struct view *v)
{
    struct stat wal;

    if (v->state != VIEW_IDLE || (!copy_is_stale(&v->copy) && wal_index_frames(&v->index) < CHECKPOINT_FRAMES)) {
        return;
    }
    if (view_is_locked_exclusively(v) || !wal_checkpoint(v)) {
        return;
    }

    /* A short WAL keeps its space, which the next commits use again. */
    if (fstat(v->fds[VIEW_WAL], &wal) == 0 && wal.st_size > WAL_KEPT_BYTES) {
        (void)empty_wal(v);
    }
}

/* A VACUUM on any member has to take the old pages out of the copy and the WAL. It changes the schema's number. So do other
 * changes of the schema, which are too rare to be worth telling apart. */
void wal_erase_if_due(struct view *v)
{
    uint8_t header[HEADER_SIZE];
    struct err e;
    int rv;

    if (v->state != VIEW_IDLE || clock_ms() - v->erasure_checked_ms < ERASURE_CHECK_MS) {
        return;
    }
    v->erasure_checked_ms = clock_ms();
    pthread_mutex_lock(&v->copy.mutex); /* this uses the file, as the copy does */
    rv = member_api->read(v->shown, header, sizeof header, 0, &e);
    pthread_mutex_unlock(&v->copy.mutex);
    if (rv != DUST_OK || header_schema_number(header) == v->erased_schema) {
        return;
    }
    if (!view_is_locked_exclusively(v) && wal_checkpoint(v) && empty_wal(v)) {
        v->erased_schema = header_schema_number(header);
    }
}

/* ---- the commits of others ---- */

struct changes {
    struct block_set pages; /* from 0 */
    uint32_t page_size;
    bool is_incomplete;
};

static void note_change(void *ctx, uint64_t offset, uint64_t length)
{
    struct changes *c = ctx;

    if (!block_set_add(&c->pages, offset / c->page_size, (offset + length + c->page_size - 1) / c->page_size)) {
        c->is_incomplete = true;
    }
}

static int append_page(struct view *v, struct wal_append *a, struct dfile *from, uint64_t number, uint32_t n_pages)
{
    uint8_t *page = v->frame + WAL_FRAME_HEADER_BYTES;
    struct err e;

    if (member_api->read(from, page, a->page_size, number * a->page_size, &e) != DUST_OK) {
        return EIO;
    }
    header_form_apply(v->form, page, a->page_size, number * a->page_size);
    return wal_append_frame(&v->index, a, v->frame, (uint32_t)number + 1, n_pages);
}

/* Appends the changed pages of `newest` to the WAL as one transaction. Page 1 always changes, and comes last, as the
 * commit frame. */
static int append_changes(struct view *v, struct dfile *newest, const struct changes *c, uint32_t n_pages)
{
    struct wal_append a;
    int error;

    wal_index_restart(&v->index);
    error = c->is_incomplete ? ENOMEM : wal_append_begin(&v->index, &a, v->fds[VIEW_WAL], c->page_size);
    for (uint64_t i = 0; i < UINT32_MAX && error == 0; i = block_set_next(&c->pages, i + 1, UINT32_MAX)) {
        error = copy_mark(&v->copy, i * c->page_size, c->page_size, true);

        /* Pages beyond the new end get no frame, nor does the one with SQLite's locks. */
        if (error == 0 && i != 0 && i < n_pages && i != LOCK_BYTE_PENDING / c->page_size) {
            error = append_page(v, &a, newest, i, 0);
        }
    }
    return error == 0 ? append_page(v, &a, newest, 0, n_pages) : error;
}

/* Shows a version that the present WAL cannot carry, or else cuts the view off. A WAL has one page size, so no
 * connection may be open. */
static bool change_page_size(struct view *v, struct dfile *newest, struct version_facts facts)
{
    if (v->state != VIEW_WRITING && rollback_mode_show(v, newest, facts)) {
        return true;
    }
    view_cut_off(v,
        "the database's page size has changed, so the connections that the program has open fail. It has to "
        "open new ones, or be restarted");
    return false;
}

/* Shows a newer version in WAL mode, by appending its changed pages to the WAL as another SQLite process would. */
bool wal_show(struct view *v, struct dfile *newest, struct version_facts facts)
{
    struct changes c = {.page_size = facts.page_size};
    struct err e;
    int error;

    if (facts.page_size != v->facts.page_size || facts.size == 0 || v->is_cut_off) {
        return change_page_size(v, newest, facts);
    }
    if (!lock_to_write(v)) {
        return false;
    }
    copy_compare(&v->copy, newest, facts.size, note_change, &c);
    error = append_changes(v, newest, &c, (uint32_t)(facts.size / facts.page_size));
    block_set_free(&c.pages);
    if (error == 0) {
        view_set_shown(v, newest, facts);
    }
    unlock(v);
    if (error != 0) {
        err_sys(&e, error, "cannot show another member's commit to the program");
        view_complain(v, 0, e.text);
        return false;
    }
    wal_checkpoint_if_due(v);
    return true;
}
