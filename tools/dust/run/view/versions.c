/* The versions that a view has pinned, and which of them it shows. */
#include <assert.h>
#include <stdio.h>
#include <string.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/run/view/view_impl.h"
#include "vfs/format/mark.h"
#include "vfs/format/new_header.h"
#include "vfs/util/byte_lock.h"
#include "vfs/util/clock.h"

#define QUIET_MS 20U
#define UNTRAPPED_FRAMES_MS 100U /* well below WORK_PAUSE_MS in raft/health/programs.c */

int view_complain(struct view *v, int error, const char *text)
{
    if (strcmp(text, v->reported) != 0) {
        snprintf(v->reported, sizeof v->reported, "%s", text);
        log_warning("%s: %s", v->path, text);
    }
    return error;
}

/* Returns whether reads.c has to see a read although a lease covers it. */
static bool reads_must_be_seen(const struct view *v)
{
    for (unsigned i = 0; i < RESTARTS_MAX; i++) {
        if (restart_is_due(&v->reads.restarts[i])) {
            return true;
        }
    }
    if (v->lockers.had_process_lock && view_is_locked_exclusively(v)) {
        return true; /* a new connection has to be told of the same device (lockers.h) */
    }
    return v->reads.is_refusing || v->reads.level == CONSISTENCY_FRESH || v->reads.level == CONSISTENCY_LINEARIZABLE;
}

/* Returns whether readers' locks have to be trapped even while the view is current. With a rollback journal, the view
 * has to see a writer's end, and the first reader after one that has died. */
static bool must_see_readers(struct view *v)
{
    if (v->is_cut_off || v->early.holder != 0 || early_lock_is_due(v) || reads_must_be_seen(v)) {
        return true;
    }
    if (v->form.is_wal) {
        return v->is_exclusive;
    }
    return v->state > VIEW_ACQUIRING || v->answered.call.thread != 0 || copy_is_stale(&v->copy);
}

/* Only a trapped write shows the member that a transaction is not idle. So the frames go untrapped for a short time
 * after each such write, and then the view's next tick has the following one trapped again. */
static bool allows_untrapped_frames(const struct view *v)
{
    bool is_plain_writer = v->state == VIEW_WRITING && v->form.is_wal && !v->is_exclusive && !v->is_cut_off;

    return is_plain_writer && v->frame_order != FRAME_ORDER_UNKNOWN &&
           clock_ms() - v->txn.worked_ms < UNTRAPPED_FRAMES_MS;
}

void view_unlock(struct view *v)
{
    struct head_page page;

    v->status_page->shown = must_see_readers(v) ? 0 : member_api->locate(v->shown, &page);
    v->status_page->flags =
        STATUS_PAGE_OPEN | (v->copy.is_whole ? STATUS_PAGE_WHOLE : 0) | (v->form.is_wal ? 0 : STATUS_PAGE_ROLLBACK);
    v->status_page->frame_order = v->frame_order;
    v->status_page->frame_page_size = allows_untrapped_frames(v) ? v->facts.page_size : 0;
    pthread_mutex_unlock(&v->mutex);
}

bool view_is_locked_exclusively(const struct view *v)
{
    return byte_lock_conflicts(v->fds[VIEW_DATABASE], F_RDLCK, LOCK_BYTE_SHARED, LOCK_BYTES_SHARED);
}

bool view_is_lent(struct view *v)
{
    lockers_sweep(&v->lockers, NULL); /* they keep an ended process's description, and with it this lock */
    return byte_lock_conflicts(v->fds[VIEW_DATABASE], F_WRLCK, LOCK_BYTE_LENT, 1);
}

void view_keep_quiet(struct view *v)
{
    v->quiet_until_ms = clock_ms() + QUIET_MS;
}

/* ---- pins ---- */

static bool is_in_use(const struct view *v, const struct dfile *f)
{
    return f == v->shown || f == v->writer;
}

struct dfile *view_spare_file(const struct view *v)
{
    const struct member_file *m = v->pins;

    while (is_in_use(v, m->f)) {
        m++;
    }
    return m->f;
}

void view_release(struct view *v, struct dfile *f)
{
    if (f != NULL && !is_in_use(v, f)) {
        member_api->release(f);
    }
}

/* Reads the page size, the change counter and the size of a pinned version from its header. A placeholder has the size
 * 0. */
bool view_measure(struct dfile *f, struct version_facts *out)
{
    uint8_t header[HEADER_SIZE];
    struct err e;

    if (member_api->read(f, header, sizeof header, 0, &e) != DUST_OK || !header_valid(header)) {
        return false;
    }
    *out = (struct version_facts){.page_size = header_page_size(header), .counter = header_change_counter(header)};

    /* As in SQLite, the header's number of pages counts only if it was written with the current change counter. */
    if (!header_is_placeholder(header)) {
        out->size = header_n_pages(header) != 0 && header_valid_for(header) == out->counter
                        ? (uint64_t)header_n_pages(header) * out->page_size
                        : member_api->size(f);
    }
    return true;
}

/* Makes a pinned version the one that the view shows, points the copy at it, and releases the former one. */
void view_set_shown(struct view *v, struct dfile *f, struct version_facts facts)
{
    struct dfile *before = v->shown;
    struct head_page then, now;

    assert(f != before && (f != v->writer || v->state == VIEW_COMMITTED));
    member_api->locate(before, &then);
    member_api->locate(f, &now);

    /* The version is in another page store, which programs have to map. status_page.h requires this order. */
    if (then.fd != now.fd) {
        v->status_page->shown = 0;
        v->status_page->epoch++;
    }
    v->shown = f;
    if (facts.counter != v->facts.counter) {
        v->expects_replacement = false;
    }
    v->facts = facts;
    v->stuck = (struct stuck){0};
    v->is_cut_off = v->is_retired;
    member_api->set_shown(f, true);

    /* The old version is released only after the copy has stopped reading from it. */
    copy_set_source(&v->copy, f, facts.size);
    member_api->set_shown(before, false);
    view_release(v, before);
}

void view_set_form(struct view *v, struct header_form form)
{
    v->form = form;
    copy_set_form(&v->copy, form);
}

/* ---- moving on ---- */

/* Makes a pinned version the one that is shown, and returns whether that was possible. Without `may_change`, it is only
 * if the content is the same. */
static bool show(struct view *v, struct dfile *newest, bool may_change)
{
    struct version_facts facts;

    if (!view_measure(newest, &facts)) {
        view_complain(v, 0, "cannot read the first page of the database");
        return false;
    }
    if (facts.counter == v->facts.counter) { /* as after a change of the named locks, or of the host process */
        view_set_shown(v, newest, facts);
        return true;
    }
    if (may_change && (v->form.is_wal ? wal_show(v, newest, facts) : rollback_mode_show(v, newest, facts))) {
        v->behind_ms = clock_ms();
        return true;
    }
    view_note_held_back(v);
    return false;
}

/* Returns whether the view has no database to follow any more, and nothing to report about that. A dropped database is
 * reported once, and only if the program has it open. */
static bool has_ended_quietly(struct view *v)
{
    if (!v->is_retired && !member_api->has_left(v->shown)) {
        return false;
    }
    if (v->is_cut_off || v->is_retired) {
        view_cut_off(v, v->reported); /* a lock may have been in the way */
    }
    return v->is_cut_off || !view_is_lent(v);
}

/* Tries to show the member's newest version, and returns whether the view has that now. */
bool view_move(struct view *v, bool is_granting)
{
    struct dfile *newest;
    bool is_shown;
    struct err e;

    if (member_api->is_newest(v->shown)) {
        return true;
    }
    if (v->state > VIEW_WRITING || has_ended_quietly(v)) {
        return false;
    }
    newest = view_spare_file(v);
    if (member_api->pin(newest, &e) != DUST_OK) {
        view_complain(v, 0, e.text);

        /* These two codes come from a member that was removed, or has diverged. */
        if (member_api->has_left(newest) || e.code == DUST_REFUSED || e.code == DUST_CORRUPT) {
            view_cut_off(v, e.text);
        }
        return false;
    }

    /* The content must not change under a writer, except at the moment of its grant, nor under
     * locking_mode=EXCLUSIVE. */
    is_shown = show(v, newest, (v->state != VIEW_WRITING || is_granting) && !v->is_exclusive);
    view_release(v, newest);
    return is_shown;
}

bool view_settle(struct view *v)
{
    return v->form.is_wal ? wal_mode_settle(v) : rollback_mode_settle(v);
}

bool view_refresh(struct view *v)
{
    return view_settle(v) && view_move(v, false);
}
