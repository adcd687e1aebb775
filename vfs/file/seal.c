/* The commit point of a write transaction: from the pages it changed to a version that the cluster has agreed on.
 *
 *   1. Is it a commit at all? A rollback writes the old pages back and comes here too; only a commit has advanced the
 *      change counter in page 1.
 *   2. Seal: each page's difference against the version the transaction began on becomes part of the log entry.
 *   3. Stage: the pages become a speculative version on top of the head. From here on the next writer can begin.
 *   4. Submit, pass the turn on, and wait for the outcome.
 *
 * Pages between the old and the new end of the database that the transaction did not write (SQLite leaves out what it
 * need not write) become zeros here, as on every other member, so that all files are equal byte for byte.
 *
 * An error from here makes SQLite roll back. That is safe at any step: before 3 nobody has seen anything; after 3 the
 * version is void (and gone), or its outcome is unknown and the error says so. */
#include <assert.h>
#include <sqlite3ext.h>
#include <stdlib.h>
#include <string.h>

#include "vfs/file/fencing.h"
#include "vfs/file/file.h"
#include "vfs/file/interrupt.h"
#include "vfs/file/layout.h"
#include "vfs/file/other_members.h"
#include "vfs/file/shell_hint.h"
#include "vfs/file/statements.h"
#include "vfs/format/lockpage.h"
#include "vfs/format/mark.h"
#include "vfs/format/new_header.h"
#include "vfs/store/commit_time.h"
#include "vfs/store/lock_tokens.h"
#include "vfs/util/bug.h"
#include "vfs/util/clock.h"

/* 1. True if page 1 is among the pages written and its change counter is a new one. `before` gets the parent's header. */
static int is_commit(struct dfile *f, uint8_t before[HEADER_SIZE], bool *yes)
{
    uint8_t after[HEADER_SIZE];
    uint32_t node = txn_find(&f->txn, 1);
    int rc = SQLITE_OK;

    *yes = false;
    if (node == 0) {
        return SQLITE_OK;
    }
    store_frame_read(f->store, node, 0, after, sizeof after);
    memset(before, 0, HEADER_SIZE);
    if (f->snap.n_pages > 0) {
        rc = file_read_original(f, 1, HEADER_SIZE, before);
    }
    *yes = rc == SQLITE_OK && (header_change_counter(before) != header_change_counter(after) ||
                                  header_is_placeholder(before) || f->locks != NULL);
    return rc;
}

bool file_has_commit(struct dfile *f)
{
    uint8_t before[HEADER_SIZE];
    bool yes;

    return is_commit(f, before, &yes) == SQLITE_OK && yes;
}

static int no_old_page(const struct dfile *f, int rc, uint32_t pgno, struct err *e)
{
    if (rc != SQLITE_BUSY_SNAPSHOT) {
        return err_set(e, DUST_IO, "cannot read page %u of the database", pgno);
    }
    *e = f->last; /* the snapshot is gone, and this says why */
    return e->code;
}

/* What the page was is damaged, and need not be known: the new one is whole. Against this the difference is all of it, so that it goes
 * into the entry without what was there before. */
static void replaced(uint8_t *old, const uint8_t *page, uint32_t size)
{
    for (uint32_t i = 0; i < size; i++) {
        old[i] = (uint8_t)~page[i];
    }
}

/* After another connection has changed the schema, SQLite prepares a statement again and reruns it without telling the
 * statement hook. If that statement is what commits, its text can still be had. */
static void record_unseen_statement(struct dfile *f)
{
    const sqlite3_api_routines *api = f->lib->api;
    bool is_wanted = f->sql.len == 0 && f->statements != STATEMENTS_OFF && f->conn != NULL;
    sqlite3_stmt *stmt = is_wanted ? statements_running_write(f->lib, f->conn) : NULL;

    if (stmt != NULL) {
        char *expanded = f->statements == STATEMENTS_EXPANDED ? api->expanded_sql(stmt) : NULL;

        sqltext_add(&f->sql, expanded != NULL ? expanded : api->sql(stmt));
        api->free(expanded);
    }
}

/* A VACUUM has written every page, left none free, and changed the number of a schema that existed. A program in the view
 * gives no other sign of one. */
static bool looks_like_vacuum(const struct dfile *f, const uint8_t before[HEADER_SIZE])
{
    /* SQLite never writes the page with its locks, which can be larger than one of dust's. */
    uint32_t size = f->db->page_size, n_skipped = f->txn.n_pages >= lock_page(size) ? ENTRY_PAGE_SIZE_MAX / size : 0;
    uint8_t after[HEADER_SIZE];

    if (f->txn.n + n_skipped < f->txn.n_pages || header_schema_number(before) == 0) {
        return false;
    }
    store_frame_read(f->store, txn_find(&f->txn, 1), 0, after, sizeof after);
    return header_schema_number(after) != header_schema_number(before) && header_free_pages(after) == 0;
}

/* 2. */
static int seal_txn(struct dfile *f, const struct vid *parent, uint32_t n_pages, struct txn_page *pages, uint32_t n,
    struct sealed **out, struct err *e)
{
    unsigned n_first = f->token == 0 && f->held.n != 0; /* of the connection's tokens */
    struct entry_meta meta = {
        .parent = *parent,
        .origin = f->db->origin,
        .origin_seq = atomic_fetch_add(&f->db->origin_seq, 1),
        .page_size = f->db->page_size,
        .n_pages_after = n_pages,
        .sql = f->sql.text,
        .sql_len = f->sql.len,
        .time_us = commit_time_next(f->store),
        .locks = f->locks,
        .locks_len = f->locks_len,
        .token = f->db->id != 0 ? fencing_first_token(f) : 0,
        .more_tokens = f->held.tokens + n_first,
        .n_more_tokens = f->db->id != 0 ? f->held.n - n_first : 0,
        .is_rewrite = f->is_rewrite,
        .dir = f->db->dir,
    };
    struct seal seal;
    uint8_t *old = malloc(f->db->page_size);
    int rv;

    if (old == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    rv = seal_begin(&seal, &meta, ENTRY_PART_MAX, e);
    for (uint32_t i = 0; rv == DUST_OK && i < n; i++) {
        bool kept, is_new = pages[i].pgno > f->snap.n_pages;
        int rc = is_new ? SQLITE_OK : file_read_original(f, pages[i].pgno, f->db->page_size, old);

        if (damage_in(-rc) != NULL || f->locks != NULL) { /* the page has to be in the entry although it is unchanged */
            replaced(old, store_frame(f->store, pages[i].node), f->db->page_size);
            rc = SQLITE_OK;
        }
        if (rc != SQLITE_OK) {
            rv = no_old_page(f, rc, pages[i].pgno, e);
            break;
        }
        file_at_work(f);
        rv = seal_page(&seal, pages[i].pgno, store_frame(f->store, pages[i].node), is_new ? NULL : old, &kept, e);
    }
    if (rv == DUST_OK) {
        rv = seal_finish(&seal, out, e);
    } else {
        seal_abort(&seal);
    }
    free(old);
    return rv;
}

/* 2 and, if the member is hosted here, 3: on success *v is staged and held by slot 1. */
static int stage(struct dfile *f, struct commit *commit, struct sealed **sealed, struct version *v, struct err *e)
{
    struct txn_page *pages = NULL;
    uint32_t *nodes = NULL, n_pages = f->txn.n_pages, n;
    struct vid parent;
    int rv;

    if (!store_id_of(f->store, f->snap.seq, &parent)) {
        return err_set(e, DUST_STALE, "the database has changed since this transaction read it: roll back and retry");
    }
    rv = txn_fill(&f->txn, f->snap.n_pages + 1, n_pages, f->db->page_size, e);
    if (rv != DUST_OK) {
        return rv;
    }
    n = f->txn.n;
    pages = txn_sorted(&f->txn);
    nodes = malloc((n + 1) * sizeof *nodes);
    if (pages == NULL || nodes == NULL) {
        rv = err_set(e, DUST_NOMEM, "out of memory");
        goto done;
    }
    for (uint32_t i = 0; i < n; i++) {
        assert(pages[i].pgno <= n_pages && (i == 0 || pages[i - 1].pgno < pages[i].pgno));
        nodes[i] = pages[i].node;
    }
    rv = seal_txn(f, &parent, n_pages, pages, n, sealed, e);
    if (rv != DUST_OK || store_attached(f->store)) {
        goto done;
    }
    if (f->locks != NULL) {
        lock_tokens_expect_change(f->store, f->snap.seq);
    }
    rv = store_stage(f->store, &(*sealed)->id, &parent, n_pages, nodes, n, commit, v, e);
    if (rv != DUST_OK) {
        sealed_free(*sealed);
        goto done;
    }
    store_pin_staged(f->store, f->slot[1], &f->next_snap, v);
    store_set_hosts_own(f->store, v->seq);
done:
    free(pages);
    free(nodes);
    return rv;
}

/* 3 and 4, by the process that hosts the member, which passes the turn on. It may be this one by now, and the turn one that
 * was taken here: that is passed on when the transaction has ended. The transaction's pages are this process's memory. */
static int commit_there(struct dfile *f, struct vid *id, uint64_t *after, struct err *e)
{
    struct sealed *sealed;
    int rv = stage(f, NULL, &sealed, NULL, e);

    if (rv == DUST_OK) {
        *id = sealed->id;
        rv = remote_commit(f, sealed, after, e);
    }
    return rv;
}

/* 3 and 4, here. */
static int commit_here(struct dfile *f, struct vid *id, uint64_t *after, struct err *e)
{
    struct commit *commit = commit_new(f->db->rep.room);
    struct sealed *sealed;
    struct version v;
    int rv;

    if (commit == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    rv = stage(f, commit, &sealed, &v, e);
    if (rv != DUST_OK) {
        commit_unref(commit);
        commit_unref(commit);
        return rv;
    }
    *id = v.id;
    *after = v.after;
    commit->pace = f->pace;
    f->db->rep.submit(f->db->rep.ctx, sealed, &v, commit);
    file_pass_turn(f);
    rv = BUG(ACK) ? DUST_OK : commit_wait_agreed(commit, f->db->store, f->db->options.timeout_ms, e);
    pace_returned(&f->pace, clock_us());
    if (rv == COMMIT_PENDING) {
        metrics_add(&f->db->metrics, METRIC_COMMITS_UNKNOWN, 1);
    }
    commit_unref(commit);
    if (rv != DUST_OK) {
        txn_disown(&f->txn); /* the pages are the version's, or gone with it */
        store_unpin(f->store, &f->next_snap);
    }
    return rv;
}

/* The code that SQLite gets, and what dust_outcome will need. */
static int failed(struct dfile *f, int rv, const struct vid *id, uint64_t after, struct err *e)
{
    const char *wal = file_wal_before(f);
    char hex[VID_HEX_SIZE];
    bool lacks_majority = false;
    int rc;

    if (rv == COMMIT_PENDING && wait_cancelled() != DUST_OK) {
        err_set(e, DUST_UNKNOWN, "the commit was interrupted while it waited for a majority");
    } else if (rv == COMMIT_PENDING) {
        int disk = store_attached(f->store) ? DUST_OK : turn_refuses(&f->db->turn);

        err_set(e, DUST_UNKNOWN,
            disk == DUST_FULL    ? "this member's disk is full, and the commit timed out after %u ms"
            : disk == DUST_MOVED ? "this member's files were moved, and the commit timed out after %u ms"
            : disk == DUST_IO    ? "this member's disk is failing, and the commit timed out after %u ms"
                                 : "a majority of the cluster did not respond within %u ms",
            f->db->options.timeout_ms);
        lacks_majority = disk != DUST_FULL && disk != DUST_MOVED && disk != DUST_IO;
    }
    if (e->code == DUST_UNKNOWN && f->locks != NULL) { /* no user's transaction; the table of locks shows its outcome */
        file_set_unknown(f, id, after);
        err_add(e, ". A named lock needs a majority of the voters: check that they are running and reachable");
    } else if (e->code == DUST_UNKNOWN) {
        struct err why = *e;

        file_set_unknown(f, id, after);
        err_set(e, DUST_UNKNOWN,
            "%.160s; transaction %s may still commit. Run SELECT dust_outcome('%s') to find out (on another member: "
            "dust_outcome('%s', %llu))",
            why.text, vid_hex(id, hex), hex, hex, (unsigned long long)after);
    }
    if (wal != NULL) {
        err_add(
            e, ". The transaction's changes to \"%.60s\" were committed, because that database is in WAL mode", wal);
    }
    rc = file_fail(f, e, true);
    if (lacks_majority) { /* a short `timeout` ends before the member counts as cut off */
        shell_hint_no_majority(f);
    }
    return rc;
}

/* SQLite has rolled back, it says. But if the transaction is one of several files, and a plain one is `main`, it finds that
 * one's part undone, takes this one's for that, too, and restores nothing (pager_playback, of a journal whose super-journal is
 * gone). A rollback that was one has put back page 1, which every commit has changed, or has emptied a new
 * database again. */
static int not_rolled_back(struct dfile *f)
{
    file_refuse(f, DUST_IO, "SQLite did not roll back a failed transaction, so dust discarded its changes");
    return SQLITE_IOERR_WRITE; /* which makes SQLite drop its cache */
}

/* The schema's number, or a field such as user_version, by which a migration decides what to do. */
static bool changes_schema(const struct dfile *f, const uint8_t before[HEADER_SIZE])
{
    uint8_t after[HEADER_LASTING_SIZE];

    store_frame_read(f->store, txn_find(&f->txn, 1), HEADER_LASTING, after, sizeof after);
    return memcmp(before + HEADER_LASTING, after, sizeof after) != 0;
}

/* 2 to 4, unless the transaction may not commit. Returns a SQLite code. */
static int try_commit(struct dfile *f, const uint8_t before[HEADER_SIZE])
{
    struct vid id = {{0}};
    uint64_t after = 0;
    uint32_t n_pages;
    struct err e;
    bool is_schema_change;
    INTERRUPTIBLE(f);
    int rv;

    assert(f->write_state == WRITE_COMMITTING && txn_find(&f->txn, 1) != 0);
    if (fencing_await_files(f, &e) != DUST_OK) {
        return wait_cancelled() != DUST_OK ? file_refuse_interrupted_commit(f) : file_fail(f, &e, true);
    }
    if (store_attached(f->store) &&
        store_state(f->store) >= STORE_CLOSED) { /* what it was made on was not there to read */
        return file_refuse(
            f, DUST_VOID, "the host process that this transaction started under has exited: roll back and retry");
    }
    if (waiting_has_lost(f, &e)) { /* it would take the place of whoever has the lock now */
        return file_fail(f, &e, true);
    }
    if (fencing_check(f, &e) != DUST_OK) {
        return file_fail(f, &e, true);
    }
    if (f->torn) { /* only after an error of the disk does SQLite undo by itself what the statement had done */
        return file_refuse(f, DUST_VOID,
            "a statement in this transaction stopped partway because a page could not be read: roll back and retry");
    }
    if (!file_has_journal(f)) {
        f->maybe_off = true;
        return file_refuse(f, DUST_MISUSE,
            "cannot commit: this member's database inherited PRAGMA journal_mode=OFF from the main database, so a "
            "failed statement may have left partial changes. Set PRAGMA journal_mode=DELETE on it");
    }
    speculation_unpin_committed(f);
    if (!store_attached(f->store)) {
        rv = file_take_slot(f, 1);
        if (rv != SQLITE_OK) {
            return rv;
        }
    }
    is_schema_change = changes_schema(f, before);
    rv = layout_finish(f, before, &n_pages, &e);
    if (rv == DUST_OK) {
        txn_truncate(&f->txn, n_pages);
        f->is_rewrite = f->is_rewrite && looks_like_vacuum(f, before);
        file_discard_journal(f);
        record_unseen_statement(f);
        statements_note_restore(f->lib, f->conn, &f->sql);
        rv = store_attached(f->store) ? commit_there(f, &id, &after, &e) : commit_here(f, &id, &after, &e);
        f->is_rewrite = false;
    }
    if (rv != DUST_OK) {
        return failed(f, rv, &id, after, &e);
    }
    write_state_move(f, WRITE_COMMITTED);
    f->n_commits++;
    f->next_id = id;
    f->next_after = after;
    if (is_schema_change) {
        other_members_await_schema(f);
    }
    return SQLITE_OK;
}

bool file_keep_failed_commit(struct dfile *f)
{
    bool is_one_file = f->next == NULL && f->lib->host->files_of(f->lib, f->conn) == f && !f->joint.has_super_journal;

    if (!is_one_file || f->layered.kind == LAYER_ABOVE || file_wal_before(f) != NULL) {
        return false;
    }
    f->is_kept = f->torn = f->snap_lost = true;
    file_pass_turn(f);
    return true;
}

int file_commit(struct dfile *f)
{
    uint8_t before[HEADER_SIZE];
    bool yes;
    int rc;

    if (write_is_committed(f->write_state)) {
        return SQLITE_OK; /* SQLite rolls back what is agreed on already: see file_unlock */
    }
    rc = is_commit(f, before, &yes);
    if (rc != SQLITE_OK) {
        return rc;
    }
    if (f->is_kept && f->lib->api->get_autocommit(f->conn) != 0 && (yes || txn_find(&f->txn, 1) == 0)) {
        return SQLITE_BUSY; /* the program commits again, and f->last still has the cause */
    }
    if (f->write_state == WRITE_FAILED) {
        if (yes || (txn_find(&f->txn, 1) == 0 && f->txn.n_pages != 0)) {
            return not_rolled_back(f);
        }
        write_state_move(f, WRITE_OPEN);
    }
    if (!yes) {
        return SQLITE_OK;
    }
    write_state_move(f, WRITE_COMMITTING);
    rc = joint_check(f);
    if (rc == SQLITE_OK) {
        rc = joint_note_commit(f, try_commit(f, before));
    }
    if (f->write_state != WRITE_COMMITTED) {
        write_state_move(f, WRITE_FAILED);
    }
    return rc;
}
