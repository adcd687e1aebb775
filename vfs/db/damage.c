/* Are the pages what was written? Their checksums, what is done when one is wrong, and looking at them without a reader. */
#include <stdlib.h>
#include <string.h>

#include "vfs/db/database.h"
#include "vfs/format/mark.h"
#include "vfs/format/new_header.h"
#include "vfs/format/page_sum.h"

int app_read(const sqlite3_io_methods *m, sqlite3_file *file, void *buf, uint32_t n, uint64_t offset)
{
    int rc = m->xRead(file, buf, (int)n, (sqlite3_int64)offset);

    if (rc == SQLITE_IOERR_CORRUPTFS) {
        rc = m->xRead(file, buf, (int)n, (sqlite3_int64)offset);
    }
    if (rc == SQLITE_IOERR_CORRUPTFS) {
        memset(buf, 0, n);
    }
    if (rc == SQLITE_IOERR_SHORT_READ) {
        rc = SQLITE_OK; /* the rest has been zeroed */
    }
    if (rc == SQLITE_OK && offset < HEADER_SIZE) {
        mark_hide(buf, (size_t)offset, n);
    }
    return rc == SQLITE_OK || rc == SQLITE_IOERR_CORRUPTFS ? rc : SQLITE_IOERR_READ;
}

const char *damage_in(int rv)
{
    if (rv == -SQLITE_CORRUPT || rv == -SQLITE_IOERR_CORRUPTFS) {
        return "app.db";
    }
    return rv == DUST_CORRUPT ? "pages" : NULL;
}

static int renew(struct database *db, bool all, const struct vid *id, uint32_t n_pages, struct err *e)
{
    uint8_t *page = malloc(db->page_size + 1);
    int rv = page != NULL ? DUST_OK : err_set(e, DUST_NOMEM, "out of memory");

    for (uint32_t pgno = 1; rv == DUST_OK && pgno <= n_pages; pgno++) {
        int rc;

        if (!all && sums_known(db->sums, pgno)) {
            continue;
        }
        rc = database_read_raw(db, page, db->page_size, (uint64_t)(pgno - 1) * db->page_size);
        if (rc == SQLITE_IOERR_CORRUPTFS && !all) {
            continue; /* a bad sector: the comparison with another member, which follows, fetches the page */
        }
        if (rc != SQLITE_OK) {
            rv = err_set(e, DUST_IO, "cannot read page %u of %s", pgno, db->path);
        } else {
            sums_set(db->sums, pgno, page_sum(page, db->page_size));
        }
    }
    free(page);
    return rv == DUST_OK ? sums_store(db->sums, id, n_pages, e) : rv;
}

int database_sums_renew(struct database *db, const struct vid *id, uint32_t n_pages, struct err *e)
{
    return renew(db, true, id, n_pages, e);
}

/* Tells the checksums what a new database's page is. Returns whether the file has just that page, which needs no other
 * member to confirm it. */
static bool check_placeholder(struct database *db, uint32_t n_pages)
{
    uint8_t *page = db->page_size != 0 && n_pages <= 1 ? malloc(db->page_size) : NULL;
    bool is_placeholder;
    uint64_t sum;

    if (page == NULL) {
        return false;
    }
    header_write_placeholder(page, db->page_size);
    sum = page_sum(page, db->page_size);
    sums_note_placeholder(db->sums, sum);
    is_placeholder =
        n_pages == 1 && database_read_raw(db, page, db->page_size, 0) == SQLITE_OK && page_sum(page, db->page_size) == sum;
    free(page);
    return is_placeholder;
}

int database_sums_open(struct database *db, const struct vid *id, uint32_t n_pages, struct err *e)
{
    bool known;
    int rv = sums_open(&db->sums, db->dir, id, &known, e);

    if (rv == DUST_OK && (!known || n_pages == 0) && !check_placeholder(db, n_pages) && n_pages != 0) {
        rv = sums_mark_unverified(db->sums, e);
    }
    atomic_store(&db->verifying, database_unverified(db));
    return rv == DUST_OK && !known ? renew(db, false, id, n_pages, e) : rv;
}

bool database_unverified(const struct database *db)
{
    return db->sums != NULL && sums_unverified(db->sums);
}

void database_verified(struct database *db)
{
    if (database_unverified(db)) {
        sums_mark_verified(db->sums);
    }
    atomic_store(&db->verifying, false);
}

void database_found_damage(struct database *db, uint32_t pgno, const char *where)
{
    uint32_t none = 0;

    if (atomic_compare_exchange_strong(&db->damaged, &none, pgno)) {
        metrics_add(&db->metrics, METRIC_DAMAGE_FOUND, 1);
        report(&db->report, DUST_CORRUPT,
            "page %u of this member's database is corrupt in %s: it was modified outside dust, or the disk corrupted "
            "it or cannot read it. The page is not served; it will be fetched from another member if there is one",
            pgno, where);
        if (db->rep.found_damage != NULL) {
            db->rep.found_damage(db->rep.ctx);
        }
    }
}

void database_look_for_damage(struct database *db, uint32_t pgno)
{
    uint8_t *page = malloc(db->page_size);
    struct snap snap;
    uint32_t slot;

    if (page == NULL || store_slot_take_own(db->store, &slot, NULL) != DUST_OK) {
        free(page);
        return;
    }
    store_pin(db->store, slot, &snap);
    if (pgno <= snap.n_pages) {
        const char *where =
            damage_in(store_read(db->store, &snap, pgno, 0, db->page_size, page, database_read_base, db));

        if (where != NULL) {
            database_found_damage(db, pgno, where);
        }
    }
    store_unpin(db->store, &snap);
    store_slot_give(db->store, slot);
    free(page);
}

int database_whole(struct database *db, struct err *e)
{
    uint8_t *page = malloc(db->page_size);
    struct snap snap;
    uint32_t slot;
    int rv;

    if (page == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    rv = store_slot_take_own(db->store, &slot, e);
    if (rv != DUST_OK) {
        free(page);
        return rv;
    }
    store_pin(db->store, slot, &snap);
    for (uint32_t pgno = 1; rv == DUST_OK && pgno <= snap.n_pages; pgno++) {
        rv = store_read(db->store, &snap, pgno, 0, db->page_size, page, database_read_base, db);
        if (damage_in(rv) != NULL) {
            database_found_damage(db, pgno, damage_in(rv));
            rv = err_set(e, DUST_CORRUPT, "page %u of %s is corrupt", pgno, db->path);
        } else if (rv != DUST_OK) {
            rv = err_set(e, DUST_IO, "cannot read page %u of %s", pgno, db->path);
        }
    }
    store_unpin(db->store, &snap);
    store_slot_give(db->store, slot);
    free(page);
    return rv;
}

int database_check(struct database *db, uint32_t pgno, const void *page)
{
    return db->sums == NULL || sums_check(db->sums, pgno, page_sum(page, db->page_size)) ? SQLITE_OK : SQLITE_CORRUPT;
}

static int read_checked(struct database *db, void *page, uint64_t offset)
{
    int rc = database_read_raw(db, page, db->page_size, offset);

    return rc == SQLITE_OK ? database_check(db, (uint32_t)(offset / db->page_size) + 1, page) : rc;
}

int database_read_base(void *ctx, void *buf, uint32_t n, uint64_t offset)
{
    struct database *db = ctx;
    uint8_t *page;
    int rc;

    if (db->sums == NULL || db->page_size == 0) {
        return database_read_raw(db, buf, n, offset);
    }
    if (n == db->page_size) {
        return read_checked(db, buf, offset);
    }
    page = malloc(db->page_size);
    if (page == NULL) {
        return SQLITE_IOERR_NOMEM;
    }
    rc = read_checked(db, page, offset - offset % db->page_size);
    memcpy(buf, page + offset % db->page_size, n);
    free(page);
    return rc;
}
