/* The versions that a view has pinned, and its transactions in the cluster. Both modes use these. */
#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/view/view_impl.h"
#include "vfs/util/bytes.h"
#include "vfs/util/clock.h"

/* SQLite's busy handler counts only its own sleep. So the first try waits long, and those that follow it do not. */
#define FIRST_WAIT_MS 5000U
#define RETRY_WAIT_MS 20U
#define RETRY_WITHIN_MS 500U
#define KEPT_MS 30U
#define GRANT_MS 50U

int view_complain(struct view *v, int error, const char *text)
{
    if (strcmp(text, v->reported) != 0) {
        snprintf(v->reported, sizeof v->reported, "%s", text);
        complain(EXIT_OK, "%s: %s", v->path, text);
    }
    return error;
}

int view_refuse_exclusive_mode(struct view *v)
{
    return view_complain(v, EIO,
        "a write was refused, because the program does not hold SQLite's write lock. --builtin-sqlite does not support "
        "PRAGMA locking_mode=EXCLUSIVE: configure the program to use NORMAL");
}

int write_whole(int fd, const uint8_t *bytes, size_t n, uint64_t offset)
{
    for (size_t done = 0; done < n;) {
        ssize_t part = pwrite(fd, bytes + done, n - done, (off_t)(offset + done));

        if (part < 0 && errno != EINTR) {
            return errno;
        }
        done += part > 0 ? (size_t)part : 0;
    }
    return 0;
}

/* ---- pins ---- */

static bool is_in_use(const struct view *v, const struct dfile *f)
{
    return f == v->base || f == v->shown || f == v->writer;
}

static struct dfile *spare_file(const struct view *v)
{
    const struct member_file *m = v->pins;

    while (is_in_use(v, m->f)) {
        m++;
    }
    return m->f;
}

struct dfile *view_pin_newest(struct view *v)
{
    struct dfile *f = spare_file(v);
    struct err e;

    if (member_api->pin(f, &e) != DUST_OK) {
        view_complain(v, 0, e.text);
        return NULL;
    }
    return f;
}

void view_release(struct view *v, struct dfile *f)
{
    if (f != NULL && !is_in_use(v, f)) {
        member_api->release(f);
    }
}

uint64_t view_measure(struct dfile *f, uint32_t *page_size)
{
    uint8_t header[HEADER_SIZE];
    struct err e;

    if (member_api->read(f, header, sizeof header, 0, &e) != DUST_OK || !header_valid(header)) {
        return 0;
    }
    *page_size = header_page_size(header);
    return header_n_pages(header) != 0 && header_valid_for(header) == header_change_counter(header)
               ? (uint64_t)header_n_pages(header) * *page_size
               : member_api->size(f);
}

void view_set_shown(struct view *v, struct dfile *f)
{
    struct dfile *before = v->shown;

    assert(f != v->writer || v->state == VIEW_COMMITTED);
    v->shown = f;
    member_api->set_shown(f, true);
    if (before != NULL && before != f) {
        member_api->set_shown(before, false);
    }
    view_release(v, before);
}

void view_set_base(struct view *v, struct dfile *f, uint64_t size)
{
    struct dfile *before = v->base;

    assert(f == v->shown && pthread_mutex_trylock(&v->base_mutex) == EBUSY);
    v->base = f;
    v->base_size = size;
    view_release(v, before);
}

static void add_to_field(uint8_t *bytes, size_t n, uint64_t offset, uint64_t field, uint32_t more)
{
    if (offset <= field && field + 4 <= offset + n) {
        put_be32(bytes + (field - offset), get_be32(bytes + (field - offset)) + more);
    }
}

void view_show_header(const struct view *v, uint8_t *bytes, size_t n, uint64_t offset)
{
    for (uint64_t at = AT_WRITE_VERSION; at <= AT_READ_VERSION; at++) {
        if (offset <= at && at < offset + n) {
            bytes[at - offset] = v->is_wal ? 2 : 1;
        }
    }
    add_to_field(bytes, n, offset, AT_COUNTER, v->counter_offset);
    add_to_field(bytes, n, offset, AT_VALID_FOR, v->counter_offset);
}

/* ---- transactions ---- */

#ifndef NDEBUG
static const bool transitions[VIEW_KEPT + 1][VIEW_KEPT + 1] = {
    [VIEW_IDLE] = {[VIEW_ACQUIRING] = true, [VIEW_IDLE] = true},
    [VIEW_ACQUIRING] = {[VIEW_WRITING] = true, [VIEW_IDLE] = true},
    [VIEW_WRITING] = {[VIEW_COMMITTING] = true, [VIEW_FAILED] = true, [VIEW_KEPT] = true, [VIEW_IDLE] = true},
    [VIEW_COMMITTING] = {[VIEW_COMMITTED] = true, [VIEW_FAILED] = true},
    [VIEW_COMMITTED] = {[VIEW_IDLE] = true},
    [VIEW_FAILED] = {[VIEW_IDLE] = true},
    [VIEW_KEPT] = {[VIEW_WRITING] = true, [VIEW_IDLE] = true},
};
#endif

void view_set_state(struct view *v, enum view_state to)
{
    assert(transitions[v->state][to]);
    assert(to == VIEW_IDLE ? v->writer == NULL : v->writer != NULL && v->writer != v->shown && v->writer != v->base);
    assert(to != VIEW_KEPT || (!v->txn.has_written && !v->txn.was_kept));
    assert(v->is_wal || v->shown == v->base);
    v->state = to;
}

static int acquire(struct view *v)
{
    uint32_t wait_ms = clock_ms() - v->refused_ms < RETRY_WITHIN_MS ? RETRY_WAIT_MS : FIRST_WAIT_MS;
    struct dfile *f = v->writer = spare_file(v);
    struct err e;
    int rv;

    view_set_state(v, VIEW_ACQUIRING);
    pthread_mutex_unlock(&v->mutex);
    rv = member_api->begin(f, wait_ms, &e);
    pthread_mutex_lock(&v->mutex);
    assert(v->state == VIEW_ACQUIRING && v->writer == f);
    if (rv == DUST_OK) {
        return 0;
    }
    v->refused_ms = clock_ms();
    view_end(v, false);
    return view_complain(v, rv == DUST_BUSY ? EAGAIN : EIO, e.text);
}

int view_begin(struct view *v)
{
    bool was_kept = v->state == VIEW_KEPT;
    int error = was_kept ? 0 : v->state == VIEW_IDLE ? acquire(v) : EAGAIN;
    uint8_t counter[4];
    struct err e;

    if (error != 0) {
        return error;
    }
    if (member_api->read(v->writer, counter, sizeof counter, AT_COUNTER, &e) != DUST_OK) {
        view_end(v, false);
        return view_complain(v, EAGAIN, e.text);
    }
    view_set_state(v, VIEW_WRITING);
    v->txn =
        (struct view_transaction){.granted_ms = clock_ms(), .parent_counter = get_be32(counter), .was_kept = was_kept};
    return 0;
}

/* Every version that changes data has a new counter. */
bool view_shows_parent(struct view *v)
{
    uint8_t counter[4];
    struct err e;
    int rv;

    pthread_mutex_lock(&v->base_mutex);
    rv = member_api->read(v->shown, counter, sizeof counter, AT_COUNTER, &e);
    pthread_mutex_unlock(&v->base_mutex);
    return rv == DUST_OK && get_be32(counter) == v->txn.parent_counter;
}

int view_resume(struct view *v)
{
    bool has_journal = v->txn.has_journal;
    struct err e;

    if (view_begin(v) != 0) {
        return EIO;
    }
    v->txn.has_journal = has_journal;
    v->txn.size = v->base_size;
    if (view_shows_parent(v)) {
        return 0;
    }
    err_set(&e, DUST_BUSY,
        "a transaction failed, because the program stalled as it took the write lock, and another committed "
        "meanwhile. It can be tried again");
    return view_fail(v, &e);
}

int view_fail(struct view *v, const struct err *e)
{
    view_set_state(v, VIEW_FAILED);
    member_api->release(v->writer);
    return view_complain(v, e->code == DUST_FULL ? ENOSPC : EIO,
        e->code == DUST_UNKNOWN || e->code == DUST_REFUSED ? v->reported : e->text); /* the library logs these two */
}

/* In WAL mode SQLite does not advance the change counter, and the member's format has no WAL mode. */
static int finish_header(struct view *v, uint32_t n_pages, uint32_t counter, struct err *e)
{
    uint8_t header[HEADER_SIZE];
    int rv = member_api->read(v->writer, header, sizeof header, 0, e);

    header[AT_WRITE_VERSION] = header[AT_READ_VERSION] = 1;
    put_be32(header + AT_COUNTER, counter);
    put_be32(header + AT_VALID_FOR, counter);
    put_be32(header + AT_PAGES, n_pages);
    return rv == DUST_OK ? member_api->write(v->writer, header, sizeof header, 0, e) : rv;
}

int view_commit(struct view *v, uint32_t n_pages)
{
    struct err e;
    int rv;

    member_api->set_shown(v->shown, false); /* a schema change would wait for this very view */
    pthread_mutex_unlock(&v->mutex);
    rv = finish_header(v, n_pages, v->txn.parent_counter + 1, &e);
    rv = rv == DUST_OK ? member_api->commit(v->writer, &e) : rv;
    pthread_mutex_lock(&v->mutex);
    member_api->set_shown(v->shown, true);
    if (rv != DUST_OK) {
        return view_fail(v, &e);
    }
    view_set_state(v, VIEW_COMMITTED);
    v->reported[0] = '\0';
    return 0;
}

void view_end(struct view *v, bool is_kept)
{
    struct dfile *f = v->writer;

    v->kept_until_ms = clock_ms() + KEPT_MS;
    if (!is_kept) {
        v->writer = NULL;
        view_release(v, f);
    }
    view_set_state(v, is_kept ? VIEW_KEPT : VIEW_IDLE);
}

bool view_grant_is_old(const struct view *v)
{
    return (v->state == VIEW_WRITING && clock_ms() - v->txn.granted_ms >= GRANT_MS) || v->state == VIEW_COMMITTED ||
           v->state == VIEW_FAILED;
}
