/* Reading a page: from the transaction that writes, else from the page store, else from app.db or the cache of it, checked by its sum. */
#include "vfs/file/file.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "vfs/format/mark.h"
#include "vfs/format/page_sum.h"
#include "vfs/util/clock.h"

#define PEEK_TRIES 5 /* at a page whose sum seems to be wrong, while another process may be changing both */

static int read_unchecked(void *ctx, void *buf, uint32_t n, uint64_t offset)
{
    struct dfile *f = ctx;

    return app_read(f->real_methods, f->real, buf, n, offset);
}

/* A page, as of the version that app.db is at; store_read sees to it that nothing changed meanwhile. */
static int peek_at(struct dfile *f, uint32_t pgno, const uint8_t *page)
{
    struct head_info base;
    uint64_t sum;

    store_base(f->store, &base);
    if (!sums_peek(&f->peek, f->db->dir, &base.id, pgno, &sum) || sum == 0) {
        /* Only the sum tells a page from one that a later host has written, once page 1 has been rolled back. */
        return store_state(f->store) == STORE_LIVE ? SQLITE_OK : SQLITE_BUSY_SNAPSHOT;
    }
    return sum == page_sum(page, f->db->page_size) ? SQLITE_OK : SQLITE_CORRUPT;
}

/* The host that the store is of has ended, and a later one has written app.db since: it changes page 1 first. */
static bool base_is_gone(struct dfile *f)
{
    uint8_t header[HEADER_SIZE];
    struct vid id;

    return store_state(f->store) != STORE_LIVE &&
           (f->real_methods->xRead(f->real, header, sizeof header, 0) != SQLITE_OK ||
               mark_read(header, &id) != MARK_DUST || !store_stands_on(f->store, &id));
}

/* Has the member left its cluster? Hosted elsewhere, the mark is gone before it is said: anybody may write app.db then. */
static bool has_left(struct dfile *f)
{
    uint8_t header[HEADER_SIZE];

    return atomic_load(&f->db->left) || store_state(f->store) == STORE_LEFT ||
           (store_attached(f->store) && f->real_methods->xRead(f->real, header, sizeof header, 0) == SQLITE_OK &&
               mark_read(header, NULL) != MARK_DUST);
}

uint8_t *file_spare_page(struct dfile *f)
{
    if (f->spare_page == NULL || f->spare_page_size != f->db->page_size) {
        free(f->spare_page);
        f->spare_page_size = f->db->page_size;
        f->spare_page = malloc(f->spare_page_size);
    }
    return f->spare_page;
}

/* Hosted elsewhere. What is found to be wrong may be so because the host is just writing page or sum. */
static int read_attached(struct dfile *f, void *buf, uint32_t n, uint64_t offset)
{
    const struct timespec ms2 = {.tv_nsec = 2000000};
    uint32_t size = f->db->page_size, within = (uint32_t)(offset % size), pgno = (uint32_t)(offset / size) + 1;
    uint8_t *page = n == size ? buf : file_spare_page(f);
    int rc = SQLITE_OK;

    if (page == NULL) {
        return SQLITE_IOERR_NOMEM;
    }
    for (int i = 0; i < PEEK_TRIES; i++) {
        rc = ahead_read(&f->ahead, f->store, read_unchecked, f, pgno, size, page);
        if (rc == SQLITE_OK && base_is_gone(f)) {
            rc = SQLITE_BUSY_SNAPSHOT;
        }
        if (rc != SQLITE_OK) {
            ahead_drop(&f->ahead); /* a later host may have written it, and does not change this store's generation */
            return rc;
        }
        rc = peek_at(f, pgno, page);
        if (rc == SQLITE_OK && page != buf) {
            memcpy(buf, page + within, n);
        }
        if (rc == SQLITE_OK) {
            break;
        }
        ahead_drop(&f->ahead); /* the next try must read app.db again */
        if (has_left(f) || store_state(f->store) != STORE_LIVE) {
            return SQLITE_BUSY_SNAPSHOT; /* of a later host, then: its checkpoint may be being undone, page 1 first */
        }
        nanosleep(&ms2, NULL);
    }
    return rc;
}

static bool is_whole_page(const struct dfile *f, uint32_t n, uint64_t offset)
{
    return n == f->db->page_size && offset % n == 0;
}

/* The checksum is that of the whole page. */
static int read_part(struct dfile *f, void *buf, uint32_t n, uint64_t offset)
{
    uint32_t size = f->db->page_size;
    uint8_t *page;
    int rc;

    if (f->db->sums == NULL || size == 0) {
        return read_unchecked(f, buf, n, offset);
    }
    page = file_spare_page(f);
    if (page == NULL) {
        return SQLITE_IOERR_NOMEM;
    }
    rc = read_unchecked(f, page, size, offset - offset % size);
    memcpy(buf, page + offset % size, n);
    return rc == SQLITE_OK ? database_check(f->db, (uint32_t)(offset / size) + 1, page) : rc;
}

static int read_whole(struct dfile *f, uint32_t pgno, void *buf)
{
    int rc = ahead_read(&f->ahead, f->store, read_unchecked, f, pgno, f->db->page_size, buf);

    return rc == SQLITE_OK ? database_check(f->db, pgno, buf) : rc;
}

static int read_checked(struct dfile *f, void *buf, uint32_t n, uint64_t offset)
{
    int rc;

    do {
        rc = is_whole_page(f, n, offset) ? read_whole(f, (uint32_t)(offset / n) + 1, buf) : read_part(f, buf, n, offset);
    } while (rc == SQLITE_CORRUPT && ahead_drop(&f->ahead)); /* it may have been repaired since it was read */
    return rc;
}

static int read_cached(struct dfile *f, uint32_t pgno, void *buf)
{
    struct database *db = f->db;
    struct pagecache_key key = {
        .pgno = pgno, .size_bytes = db->page_size, .sum = sums_get(db->sums, pgno), .now_ms = clock_coarse_ms()};
    int rc;

    if (pagecache_read(&db->cache, &f->cached, &key, buf)) {
        return SQLITE_OK;
    }
    rc = read_checked(f, buf, db->page_size, (uint64_t)(pgno - 1) * db->page_size);
    if (rc == SQLITE_OK) {
        pagecache_note(&db->cache, &f->cached, &key, buf);
    }
    return rc;
}

int file_read_base(void *ctx, void *buf, uint32_t n, uint64_t offset)
{
    struct dfile *f = ctx;
    int rc;

    if (store_attached(f->store)) {
        return read_attached(f, buf, n, offset);
    }
    rc = is_whole_page(f, n, offset) && f->db->sums != NULL ? read_cached(f, (uint32_t)(offset / n) + 1, buf)
                                                            : read_checked(f, buf, n, offset);
    if (f->lock != SQLITE_LOCK_NONE && atomic_load(&f->db->left)) {
        return SQLITE_BUSY_SNAPSHOT; /* anybody may have written app.db since */
    }
    return rc;
}

static void found_damage(struct dfile *f, uint32_t pgno, bool in_pages)
{
    if (store_attached(f->store)) {
        remote_damage(f, pgno, in_pages);
    } else {
        database_found_damage(f->db, pgno, in_pages ? "pages" : "app.db");
    }
}

/* *seq gets the version that changed the page last, if the page comes from the page store. */
static int read_snapshot(struct dfile *f, uint32_t pgno, uint32_t offset, uint32_t n, void *buf, uint64_t *seq)
{
    int rv;

    if (f->write_state == WRITE_DISPLACED) {
        return file_refuse(f, DUST_VOID,
            "this statement's read snapshot is no longer valid: the previous transaction committed, but then its "
            "COMMIT reported an error or another process became the host. Run the statement again");
    }
    rv = store_read_version(f->store, &f->snap, pgno, offset, n, buf, file_read_base, f, seq);
    if (rv == DUST_VOID) {
        return file_refuse(
            f, DUST_VOID, "this transaction is based on an earlier one that was aborted: roll back and retry");
    }
    if (rv == DUST_CLOSED || rv == -SQLITE_BUSY_SNAPSHOT) {
        return file_refuse(f, DUST_VOID,
            has_left(f)
                ? "this database has left its cluster, so this transaction's read snapshot is gone: close the "
                  "connection and open it again"
                : "this member's host process has exited, so this transaction's read snapshot is gone: roll back and "
                  "retry");
    }
    if (damage_in(rv) != NULL) {
        found_damage(f, pgno, rv == DUST_CORRUPT);
    }
    return rv < 0 ? -rv : sqlite_code(rv);
}

static int read_page(struct dfile *f, uint32_t pgno, uint32_t offset, uint32_t n, void *buf, uint64_t *seq)
{
    uint32_t node = write_is_uncommitted(f->write_state) ? txn_find(&f->txn, pgno) : 0;

    file_at_work(f);
    if (node != 0) {
        store_frame_read(f->store, node, offset, buf, n);
        return SQLITE_OK;
    }
    return read_snapshot(f, pgno, offset, n, buf, seq);
}

int file_read_original(struct dfile *f, uint32_t pgno, uint32_t n, void *buf)
{
    uint64_t seq;

    if (f->before_read) { /* such a transaction renews the write lock with every read */
        file_at_work(f);
    }
    return read_snapshot(f, pgno, 0, n, buf, &seq);
}

int file_read_page(struct dfile *f, uint32_t pgno, uint32_t offset, uint32_t n, void *buf)
{
    uint64_t seq;

    return read_page(f, pgno, offset, n, buf, &seq);
}

int file_read_guarded(struct dfile *f, uint32_t pgno, uint32_t offset, uint32_t n, void *buf, bool first_page)
{
    uint64_t seq = 0;
    int rv, rc = read_page(f, pgno, offset, n, buf, &seq);

    if (rc != SQLITE_OK || first_page || !speculation_may_wait(f)) {
        return rc;
    }
    speculation_note(f, seq);
    speculation_note_page(f, pgno);
    rv = speculation_wait(f, false);
    if (rv == DUST_BUSY && !f->has_turn && !f->snap_ahead && f->last.code == DUST_NOLEADER) {
        return SQLITE_BUSY; /* a query of dust's own tables has read another one too */
    }
    return rv == DUST_BUSY ? SQLITE_INTERRUPT : sqlite_code(rv); /* as in file_header_agreed */
}
