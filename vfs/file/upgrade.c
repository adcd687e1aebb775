#include "vfs/file/upgrade.h"

#include <sqlite3ext.h>
#include <stdlib.h>
#include <string.h>

#include "vfs/file/file.h"
#include "vfs/file/statements.h"
#include "vfs/store/read_lease.h"
#include "vfs/util/bug.h"

#define PAGES_MAX 1024u

/* Fields of the header that change with any commit, and that SQLite reads again when it locks. */
enum {
    COUNTER_AND_SIZES = 24,
    COUNTER_AND_SIZES_BYTES = 16,
    VALID_FOR_AND_VERSION = 92,
    VALID_FOR_AND_VERSION_BYTES = 8
};

/* ---- recording ---- */

static void empty_cache(struct dfile *f)
{
    f->lib->api->db_release_memory(f->conn);
    f->upgrade.saw_first_page = false;
}

void upgrade_record(struct dfile *f)
{
    struct upgrade *u = &f->upgrade;

    if (u->pages == NULL) {
        u->pages = malloc(PAGES_MAX * sizeof *u->pages);
    }
    u->n_pages = 0;
    u->is_recording = u->pages != NULL;
    empty_cache(f);
}

void upgrade_note(struct dfile *f, uint32_t pgno, bool is_first_page)
{
    struct upgrade *u = &f->upgrade;

    u->saw_first_page = u->saw_first_page || is_first_page;
    u->n_reads += !is_first_page;
    if (pgno == 1 || u->is_comparing) {
        return;
    }
    if (u->n_pages < PAGES_MAX) {
        u->pages[u->n_pages++] = pgno;
    } else {
        u->is_recording = false;
    }
}

/* ---- parking ---- */

bool upgrade_is_parked(const struct dfile *f)
{
    return f->upgrade.keeps_snapshot && f->lock == SQLITE_LOCK_NONE;
}

bool upgrade_park(struct dfile *f, void (*commit)(void *ctx), void *ctx)
{
    struct upgrade *u = &f->upgrade;

    /* If SQLite has not read page 1 again, its cache was not emptied, and the recording may lack pages. */
    u->is_recording = u->is_recording && u->saw_first_page;
    u->keeps_snapshot = u->is_parking = true;
    commit(ctx);
    u->is_parking = false;
    if (f->lock != SQLITE_LOCK_NONE) {
        return false;
    }
    empty_cache(f);
    return true;
}

void upgrade_note_return(struct dfile *f, const sqlite3_stmt *ended)
{
    f->upgrade.is_announced = false;
    if (upgrade_is_parked(f)) {
        f->upgrade.unfinished = statements_fingerprint(f->lib, f->conn, ended);
    }
}

void upgrade_drop_first_page(struct dfile *f)
{
    if (f->upgrade.saw_first_page) {
        empty_cache(f);
    }
}

/* Within a transaction SQLite also locks and unlocks to check its schema, when it prepares a statement. */
bool upgrade_keeps_snapshot(struct dfile *f)
{
    struct upgrade *u = &f->upgrade;

    if (u->keeps_snapshot && !u->is_parking && f->lib->api->get_autocommit(f->conn) != 0) {
        u->keeps_snapshot = u->is_recording = false;
    }
    u->is_refused = u->is_refused && u->keeps_snapshot;
    return u->keeps_snapshot;
}

static bool is_known_current(const struct dfile *f)
{
    if (f->consistency == CONSISTENCY_CURRENT) {
        return read_lease_covers(read_lease_sign_of(f->store));
    }
    return f->consistency != CONSISTENCY_LINEARIZABLE;
}

/* Decides whether a parked file goes on with its old snapshot when SQLite locks it again. */
void upgrade_resume(struct dfile *f)
{
    struct head_info newest;
    uint64_t running;

    /* The transaction has ended meanwhile, so this lock gets a new snapshot. */
    if (f->lib->api->get_autocommit(f->conn) != 0) {
        upgrade_end(f);
        return;
    }
    running = f->upgrade.is_announced ? 0 : statements_fingerprint(f->lib, f->conn, NULL);
    if (running == 0 || running == f->upgrade.unfinished) {
        return;
    }

    /* The hook has not seen this statement begin. If it belongs to the same transaction, it must not get another
     * snapshot, and if it belongs to a new one, it must not read an old one. */
    store_agreed(f->store, &newest);
    f->upgrade.is_recording = false;
    if (newest.seq != f->snap.seq || !is_known_current(f)) {
        f->upgrade.is_refused = f->upgrade.was_unannounced = true;
        f->pager_seq = UINT64_MAX; /* so that no page comes from SQLite's cache */
    }
}

int upgrade_check_write(struct dfile *f)
{
    if (f->upgrade.is_refused) {
        return upgrade_refuse(f);
    }

    /* Only the backup API writes without a statement. SQLite refuses it in a transaction that has read, but cannot see
     * that a parked one has. */
    if (f->upgrade.keeps_snapshot && !statements_write_is_running(f->lib, f->conn)) {
        return file_refuse(f, DUST_MISUSE, "destination database is in use: end its transaction before a restore");
    }
    return SQLITE_OK;
}

/* ---- moving ---- */

static void swap_slots(struct dfile *f)
{
    uint32_t slot = f->slot[0];

    f->slot[0] = f->slot[1];
    f->slot[1] = slot;
}

/* Decides whether a page is the same in the old snapshot and in the new one. `buffer` has room for two pages. */
static bool page_holds(struct dfile *f, uint32_t pgno, uint8_t *buffer)
{
    uint32_t size = f->db->page_size;
    uint8_t *then = buffer, *now = buffer + size;

    if (pgno > f->upgrade.old.n_pages || pgno > f->snap.n_pages ||
        store_read(f->store, &f->upgrade.old, pgno, 0, size, then, file_read_base, f) != DUST_OK ||
        store_read(f->store, &f->snap, pgno, 0, size, now, file_read_base, f) != DUST_OK) {
        return false;
    }

    /* Ignore the fields of the header that any commit may change. */
    if (pgno == 1) {
        memcpy(then + COUNTER_AND_SIZES, now + COUNTER_AND_SIZES, COUNTER_AND_SIZES_BYTES);
        memcpy(then + VALID_FOR_AND_VERSION, now + VALID_FOR_AND_VERSION, VALID_FOR_AND_VERSION_BYTES);
    }
    return memcmp(then, now, size) == 0;
}

/* Decides whether all these pages are the same in both snapshots. Without memory they count as changed. */
static bool all_hold(struct dfile *f, const uint32_t *pages, uint32_t count)
{
    uint8_t *buffer;
    bool holds;

    if (f->snap.seq == f->upgrade.old.seq) {
        return true;
    }
    buffer = malloc(2 * (size_t)f->db->page_size);
    holds = buffer != NULL;
    for (uint32_t i = 0; i < count && holds; i++) {
        holds = page_holds(f, pages[i], buffer);
    }
    free(buffer);
    return holds;
}

/* Pins the head beside a parked transaction's snapshot, and checks that page 1 allows a move. The caller compares the
 * other pages. */
bool upgrade_try(struct dfile *f)
{
    static const uint32_t first_page = 1;

    if (!f->upgrade.is_recording || !f->has_turn || !f->by_hook || store_state(f->store) != STORE_LIVE ||
        file_take_slot(f, 1) != SQLITE_OK) {
        return false;
    }

    speculation_unpin_committed(f);

    /* The old snapshot stays pinned in the other slot, for the comparison and for upgrade_cancel. */
    f->upgrade.old = f->snap;
    swap_slots(f);
    file_pin_to_write(f);
    f->speculation.read_seq = 0;
    if (store_state(f->store) == STORE_LIVE && all_hold(f, &first_page, 1)) {
        return true;
    }
    upgrade_cancel(f);
    return false;
}

bool upgrade_pages_hold(struct dfile *f, uint32_t from, uint32_t to)
{
    return BUG(UPGRADE) || all_hold(f, f->upgrade.pages + from, to - from);
}

bool upgrade_can_read_old(const struct dfile *f)
{
    return f->upgrade.old.n_pages <= f->snap.n_pages; /* SQLite takes a page beyond the end for corruption */
}

void upgrade_compare_on(struct dfile *f, bool is_old)
{
    empty_cache(f);
    f->upgrade.is_comparing = true;
    f->upgrade.reads_old = is_old;
}

int upgrade_read_old(struct dfile *f, uint32_t pgno, uint32_t offset, uint32_t n, void *buf)
{
    int rv = store_read(f->store, &f->upgrade.old, pgno, offset, n, buf, file_read_base, f);

    return rv == DUST_OK ? SQLITE_OK : SQLITE_ABORT; /* after an I/O error, SQLite would roll back */
}

void upgrade_accept(struct dfile *f, bool holds)
{
    struct upgrade *u = &f->upgrade;

    store_unpin(f->store, &u->old);
    u->is_recording = u->is_comparing = u->reads_old = false;
    u->is_refused = !holds;

    /* Every further read has to reach the file, and no later transaction may find a page of the old snapshot. */
    if (!holds) {
        empty_cache(f);
        f->pager_seq = UINT64_MAX;
    }
}

void upgrade_cancel(struct dfile *f)
{
    store_unpin(f->store, &f->snap);
    swap_slots(f);
    f->snap = f->upgrade.old;
    f->snap_ahead = false;
    f->snap_id = (struct vid){{0}};
}

int upgrade_refuse(struct dfile *f)
{
    if (f->upgrade.was_unannounced) {
        file_refuse(f, DUST_STALE,
            "the program set a trace callback during a transaction, which transactions=auto cannot follow: roll back, "
            "and run a query outside a transaction");
        return SQLITE_ABORT;
    }
    return file_refuse(f, DUST_STALE,
        "another transaction has changed what this one had read: roll back and retry. Use BEGIN IMMEDIATE to wait for "
        "the write lock before reading");
}

int upgrade_refuse_lost(struct dfile *f)
{
    file_refuse(f, DUST_STALE,
        "the program's progress handler or authorizer stopped a statement that transactions=auto needs: roll back and "
        "retry");
    return SQLITE_ABORT;
}

void upgrade_end(struct dfile *f)
{
    struct upgrade *u = &f->upgrade;

    if (upgrade_is_parked(f) && !f->forked) {
        store_unpin(f->store, &f->snap);
        f->pager_seq = f->snap_ahead ? UINT64_MAX : f->pager_seq;
    }
    *u = (struct upgrade){
        .pages = u->pages, .is_lost = u->is_lost, .is_refused = u->is_refused && f->lock != SQLITE_LOCK_NONE};
}
