#include "vfs/file/direct.h"

#include <sqlite3.h>
#include <stdlib.h>
#include <string.h>

#include "vfs/file/file.h"
#include "vfs/ipc/attachment.h"
#include "vfs/store/changed_pages.h"
#include "vfs/store/lock_tokens.h"
#include "vfs/store/mirror.h"
#include "vfs/store/read_lease.h"
#include "vfs/util/clock.h"

#define LOCK_COMMENT "-- a change of dust_locks"

/* Turns a code of SQLite's into one of dust's, with the reason that the file has recorded since `since_us`. */
static int outcome(struct dfile *f, int rc, uint64_t since_us, struct err *e)
{
    if (rc == SQLITE_OK) {
        return DUST_OK;
    }
    if (f->last.code != DUST_OK && f->last_us >= since_us) {
        *e = f->last;
        return e->code;
    }
    return (rc & 0xff) == SQLITE_BUSY
               ? err_set(e, DUST_STALE, "another transaction has committed meanwhile: roll back and retry")
               : err_set(e, DUST_IO, "a page of the database is corrupt or unreadable (SQLite error %d)", rc);
}

void direct_release(struct dfile *f)
{
    file_unlock(f, SQLITE_LOCK_NONE);
    file_return_turn(f);
}

int direct_pin_confirmed(struct dfile *f, struct err *e)
{
    uint64_t since_us = clock_us();

    direct_release(f);
    return outcome(f, file_lock(f, SQLITE_LOCK_SHARED), since_us, e);
}

int direct_pin(struct dfile *f, struct err *e)
{
    f->consistency = f->consistency == CONSISTENCY_STALE ? CONSISTENCY_STALE : CONSISTENCY_LOCAL;
    f->takes_no_lease = true;
    return direct_pin_confirmed(f, e);
}

/* Waits for the write lock and for the commits before it, ahead of direct_begin. If the lock is refused for good, this
 * succeeds, and direct_begin says why. */
int direct_queue(struct dfile *f, uint32_t timeout_ms, struct err *e)
{
    uint64_t since_us = clock_us();
    struct head_info head, committed;
    int rv = DUST_OK;

    file_bind(f);
    if (!f->has_turn) {
        rv = file_take_place(f, timeout_ms, 0);
        f->has_turn = f->by_hook = rv == DUST_OK;
    }

    /* The newest version may not be committed yet. Wait for it here, so that direct_begin need not. */
    store_head(f->store, &head);
    store_agreed(f->store, &committed);
    if (rv == DUST_OK && head.seq != committed.seq) {
        rv = file_wait_agreed_for(f, head.seq, &head.id, timeout_ms);
    }
    return rv == DUST_BUSY ? outcome(f, waiting_refuse(f), since_us, e) : DUST_OK;
}

bool direct_ping_host(struct dfile *f, uint32_t timeout_ms)
{
    return store_attached(f->store) && remote_ping(f, timeout_ms);
}

/* Makes one attempt to take the write lock, and to pin a committed version to write on. */
static int try_to_begin(struct dfile *f, uint32_t timeout_ms, struct err *e)
{
    uint64_t since_us = clock_us();
    int rv;

    file_bind(f);
    rv = f->has_turn ? DUST_OK : file_take_place(f, timeout_ms, 0);
    f->has_turn = f->by_hook = rv == DUST_OK;
    if (rv == DUST_BUSY) {
        return outcome(f, waiting_refuse(f), since_us, e);
    }
    rv = outcome(f, file_lock(f, SQLITE_LOCK_RESERVED), since_us, e); /* it says why the lock was refused */
    return rv == DUST_OK ? outcome(f, sqlite_code(file_wait_to_show(f)), since_us, e) : rv;
}

/* Takes the write lock and pins the version to write on, trying again until the time is up. */
int direct_begin(struct dfile *f, uint32_t timeout_ms, struct err *e)
{
    uint64_t now = clock_ms(), until = now + timeout_ms;
    int rv;

    f->consistency = CONSISTENCY_LOCAL;
    if (f->lock != SQLITE_LOCK_NONE) {
        direct_release(f);
    }

    /* The version may turn out to be stale or aborted. Nothing has been written yet, so simply try again. */
    do {
        rv = try_to_begin(f, (uint32_t)(until - now), e);
        if (rv != DUST_OK) {
            direct_release(f);
        }
        now = clock_ms();
    } while ((rv == DUST_STALE || rv == DUST_VOID) && now < until);
    return rv == DUST_STALE || rv == DUST_VOID || rv == DUST_NOLEADER ? DUST_BUSY : rv;
}

static bool is_readable(struct dfile *f)
{
    return f->snap.seq != 0 && f->write_state != WRITE_DISPLACED && store_state(f->store) == STORE_LIVE;
}

bool direct_is_newest(struct dfile *f)
{
    struct head_info newest;

    if (!is_readable(f) || (f->consistency != CONSISTENCY_STALE && !store_caught_up(f->store))) {
        return false;
    }
    store_agreed(f->store, &newest);
    return newest.seq == f->snap.seq;
}

uint64_t direct_locate(struct dfile *f, struct head_page *out)
{
    if (f->store == NULL) { /* in a client process, before its first read */
        file_bind(f);
    }
    *out = head_page_of(f->store);
    return is_readable(f) ? f->snap.seq : 0;
}

void direct_set_shown(struct dfile *f, bool is_shown)
{
    mirror_mark(f->store, &f->snap, is_shown);
}

bool direct_use_lease(struct dfile *f)
{
    read_lease_note_use(f->store);
    return read_lease_covers(read_lease_sign_of(f->store)) && is_readable(f) && store_caught_up(f->store);
}

void direct_set_lock_expiry(struct dfile *f, uint64_t token, uint64_t until_ms)
{
    struct store *s = database_bound(f->db);

    lock_tokens_set_expiry(s, token, until_ms);
    store_close(s);
}

uint64_t direct_size(struct dfile *f)
{
    return (uint64_t)f->snap.n_pages * f->db->page_size;
}

/* Reads a range of bytes page by page, from the file's version or its open transaction. Bytes beyond the end are
 * zeros. */
int direct_read(struct dfile *f, void *out, size_t n, uint64_t offset, struct err *e)
{
    uint32_t size = f->db->page_size;
    uint32_t n_pages =
        write_is_active(f->write_state) && f->txn.n_pages > f->snap.n_pages ? f->txn.n_pages : f->snap.n_pages;
    int rc = SQLITE_OK;

    for (uint8_t *to = out; n > 0 && rc == SQLITE_OK;) {
        uint32_t within = (uint32_t)(offset % size), part = size - within < n ? size - within : (uint32_t)n;

        if (offset / size >= n_pages) {
            memset(to, 0, n);
            break;
        }
        rc = file_read_page(f, (uint32_t)(offset / size) + 1, within, part, to);
        to += part;
        offset += part;
        n -= part;
    }
    return outcome(f, rc, rc == SQLITE_BUSY_SNAPSHOT ? 0 : UINT64_MAX, e);
}

int direct_write(struct dfile *f, const void *bytes, size_t n, uint64_t offset, struct err *e)
{
    return outcome(f, file_write(f, bytes, (int)n, (sqlite3_int64)offset), 0, e);
}

void direct_describe(struct dfile *f, const char *text)
{
    sqltext_add(&f->sql, text);
}

int direct_commit(struct dfile *f, struct err *e)
{
    uint64_t since_us = clock_us();
    int rv;

    f->is_rewrite = true; /* there is no SQLite here to announce a VACUUM */
    rv = outcome(f, file_commit(f), since_us, e);

    /* file_commit can succeed without committing, if page 1 does not show a new version. */
    if (rv == DUST_OK && !write_is_committed(f->write_state)) {
        rv = err_set(e, DUST_MISUSE, "cannot commit: the transaction has not advanced the change counter");
    }
    write_state_accept(f);
    file_unlock(f, rv == DUST_OK ? SQLITE_LOCK_SHARED : SQLITE_LOCK_NONE);
    return rv;
}

/* Commits a new table of named locks, in a transaction that changes no data. Every version has a first page of its own,
 * so this writes that page back unchanged. */
int direct_commit_locks(struct dfile *f, const uint8_t *table, size_t len, struct err *e)
{
    uint8_t *page = malloc(f->db->page_size);
    int rv = page != NULL ? direct_read(f, page, f->db->page_size, 0, e) : err_set(e, DUST_NOMEM, "out of memory");

    if (rv == DUST_OK) {
        rv = direct_write(f, page, f->db->page_size, 0, e);
    }
    free(page);
    if (rv == DUST_OK) {
        txn_truncate(&f->txn, f->snap.n_pages);
        sqltext_add(&f->sql, LOCK_COMMENT);
        f->locks = table;
        f->locks_len = len;
        rv = direct_commit(f, e);
        f->locks = NULL;
        f->locks_len = 0;
    }
    direct_release(f);
    return rv;
}

/* ---- changes ---- */

struct listener {
    direct_changed_fn changed;
    void *ctx;
    uint32_t page_size;
};

static void tell_page(void *ctx, uint32_t pgno)
{
    const struct listener *l = ctx;

    l->changed(l->ctx, (uint64_t)(pgno - 1) * l->page_size, l->page_size);
}

/* Finds the changed pages by reading both versions, as is needed after another process has become the host. A page that
 * cannot be read counts as changed. */
static void compare_pages(struct dfile *older, struct dfile *newer, struct listener *l)
{
    uint8_t *then = malloc(2 * (size_t)l->page_size);

    for (uint32_t pgno = 1; pgno <= older->snap.n_pages && pgno <= newer->snap.n_pages; pgno++) {
        if (then == NULL || older->write_state == WRITE_DISPLACED ||
            file_read_page(older, pgno, 0, l->page_size, then) != SQLITE_OK ||
            file_read_page(newer, pgno, 0, l->page_size, then + l->page_size) != SQLITE_OK ||
            memcmp(then, then + l->page_size, l->page_size) != 0) {
            tell_page(l, pgno);
        }
    }
    free(then);
}

void direct_changes(struct dfile *older, struct dfile *newer, direct_changed_fn changed, void *ctx)
{
    struct listener l = {.changed = changed, .ctx = ctx, .page_size = newer->db->page_size};

    /* The page store can list the changes only if it still has both versions. Otherwise the pages are compared. */
    if (older->store != newer->store || !is_readable(older) || older->snap.seq > newer->snap.seq ||
        (older->snap.seq != newer->snap.seq &&
            !changed_pages(newer->store, &older->snap, &newer->snap, tell_page, &l))) {
        compare_pages(older, newer, &l);
    }
    if (newer->snap.n_pages > older->snap.n_pages) {
        changed(ctx, (uint64_t)older->snap.n_pages * l.page_size,
            (uint64_t)(newer->snap.n_pages - older->snap.n_pages) * l.page_size);
    }
}
