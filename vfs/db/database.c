/* The database object: app.db through the base VFS, and checkpoints of the page store into it.
 *
 * database.file is used by pread-like xRead calls from any thread (the unix VFS keeps no position) and locked by one
 * fold at a time. dust's own connections take no lock on app.db at all: what they must not see half-written they find
 * in the page store. */
#include "vfs/db/database.h"

#include <sodium.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "vfs/db/slow_writer.h"
#include "vfs/db/writing.h"
#include "vfs/format/mark.h"
#include "vfs/format/new_header.h"
#include "vfs/format/page_sum.h"
#include "vfs/store/last_change.h"
#include "vfs/util/clock.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/fd.h"
#include "vfs/util/file_time.h"
#include "vfs/paths/own_fds.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/placeholder.h"

#define DURABLE_WAIT_MS 2000u /* for the log to be on disk up to the version that is to be folded */

static void turn_changed(void *ctx)
{
    struct database *db = ctx;

    if (db->rep.turn_changed != NULL) {
        db->rep.turn_changed(db->rep.ctx);
    }
}

static void reserved_told(struct ticket *k, int code)
{
    (void)k;
    (void)code;
}

int database_prepare(
    struct database **out, sqlite3_vfs *base, const char *path, const struct database_options *opt, struct err *e)
{
    struct database *db = calloc(1, sizeof *db);
    size_t n = strlen(path);
    int rv;

    if (db == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    /* Two NULs behind the name: SQLite's VFS looks there for URI parameters. */
    db->path = calloc(1, n + 8);
    db->dir = malloc(n + 8);
    if (db->path == NULL || db->dir == NULL) {
        rv = err_set(e, DUST_NOMEM, "out of memory");
        goto fail;
    }
    memcpy(db->path, path, n);
    data_dir(db->dir, n + 8, path);
    db->base = base;
    db->app_lock.fd = -1;
    db->options = *opt;
    randombytes_buf(&db->origin_seq, sizeof db->origin_seq); /* no two processes make the same ids (entry.h) */
    fd_reserve();
    rv = hostlock_open(&db->lock, db->dir, e);
    if (rv != DUST_OK) {
        goto fail;
    }
    place_note_fd(&db->host_place, db->lock.fd);
    report_init(&db->report);
    turn_init(&db->turn, opt->turn_timeout_ms, turn_changed, db);
    db->turn.lock_timeout_ms = opt->lock_timeout_ms;
    db->turn.lost = slow_writer_lost;
    db->turn.waits = &db->metrics.times[TIMING_TURN];
    ticket_init(&db->reserved);
    db->reserved.told = reserved_told;
    pthread_mutex_init(&db->fold_mutex, NULL);
    lengthening_init(&db->lengthening);
    barrier_init(&db->barrier);
    users_init(&db->users);
    *out = db;
    return DUST_OK;
fail:
    free(db->path);
    free(db->dir);
    free(db);
    return rv;
}

void database_belong_to(struct database *db, struct database *first, uint64_t id)
{
    db->first = first;
    db->id = id;
    db->origin = first->origin;
    db->report.shared = &first->report;
    db->report.prefix = db->path;
    metrics_share(&db->metrics, &first->metrics);
}

const char *database_left_text(const struct database *db)
{
    return db->id == 0
               ? "this database has left its cluster: close the connection and open it again"
               : "this database was dropped, its file was removed or renamed, or its member has left the cluster: "
                 "close the connection and open it again";
}

static int supersede(struct database *db, struct err *e)
{
    int rv;

    if (db->named) {
        return DUST_OK;
    }
    rv = store_take_name(db->store, DATA_IN(db->dir, DATA_PAGES), e);
    db->named = rv == DUST_OK;
    return rv;
}

int database_supersede(struct database *db, struct err *e)
{
    int rv;

    pthread_mutex_lock(&db->fold_mutex);
    rv = supersede(db, e);
    pthread_mutex_unlock(&db->fold_mutex);
    return rv;
}

static void close_file(struct database *db)
{
    if (db->file != NULL) {
        if (db->file->pMethods != NULL) {
            placeholder_follow(db->file_name);
            db->file->pMethods->xClose(db->file);
        }
        free(db->file);
        db->file = NULL;
        db->app_place.known = false;
    }
}

void database_unhost(struct database *db)
{
    close_file(db);
    db->raft_place.known = false;
    sums_close(db->sums);
    db->sums = NULL;
    atomic_store(&db->reserved_for, 0);
    turn_drop(&db->turn, &db->reserved);
    if (db->attachment == NULL) { /* else it may be the store of the host before */
        store_close(db->bound);
        db->bound = NULL;
    }
    store_close(db->store);
    db->store = NULL;
    turn_reopen(&db->turn); /* shut by the node that was to serve it */
}

void database_release(struct database *db)
{
    database_unhost(db);
    hostlock_close(&db->lock);
    applock_close(&db->app_lock);
    users_close(&db->users);
    barrier_close(&db->barrier);
    pagecache_deinit(&db->cache);
    applock_close_spares();
}

void database_free(struct database *db)
{
    if (db == NULL) {
        return;
    }
    if (db->attachment != NULL) {
        db->close_attachment(db->attachment);
        db->attachment = NULL;
    }
    database_release(db);
    turn_deinit(&db->turn);
    report_deinit(&db->report);
    pthread_mutex_destroy(&db->fold_mutex);
    lengthening_deinit(&db->lengthening);
    free(db->path);
    free(db->dir);
    free(db);
}

void database_caught_up(struct database *db)
{
    atomic_store(&db->caught_up, true);
    store_set_caught_up(db->store, true);
}

void database_strayed(struct database *db)
{
    atomic_store(&db->caught_up, false);
    store_set_caught_up(db->store, false);
}

int database_wait_agreed(struct database *db, uint64_t seq, uint32_t timeout_ms)
{
    struct head_info agreed;

    store_agreed(db->store, &agreed);
    if (agreed.seq < seq && db->rep.hurry != NULL) {
        db->rep.hurry(db->rep.ctx);
    }
    return store_wait_agreed(db->store, seq, timeout_ms);
}

/* They are short, as a rule; so are writers. */
static bool wait_for_readers(void *ctx, int tries)
{
    struct timespec ms5 = {.tv_nsec = 5000000};

    (void)ctx;
    if (tries > 100) {
        return false;
    }
    nanosleep(&ms5, NULL);
    return true;
}

static int read_content(struct database *db, struct database_content *out, struct err *e)
{
    uint8_t header[HEADER_SIZE];
    sqlite3_int64 size = 0;
    int rv;

    memset(out, 0, sizeof *out);
    if (db->file->pMethods->xFileSize(db->file, &size) != SQLITE_OK) {
        return err_set(e, DUST_IO, "cannot get the size of %s", db->path);
    }
    if (size == 0) {
        return DUST_OK;
    }
    memset(header, 0, sizeof header);
    rv = db->file->pMethods->xRead(db->file, header, sizeof header, 0);
    if (rv != SQLITE_OK && rv != SQLITE_IOERR_SHORT_READ) {
        return err_set(e, DUST_IO, "cannot read the header of %s", db->path);
    }
    if (!header_valid(header)) {
        return err_set(e, DUST_CORRUPT, "%s is not a SQLite database", db->path);
    }
    switch (mark_read(header, &out->id)) {
    case MARK_DUST:
        out->marked = true;
        db->alone = db->marked_alone = mark_is_alone(header);
        break;
    case MARK_NEWER:
        return err_set(e, DUST_VERSION, "%s was written by a newer version of dust: upgrade dust to open it", db->path);
    case MARK_HALF:
        return err_set(e, DUST_CORRUPT,
            "%s has only one of dust's two header markers: it was modified by something other than SQLite or dust. "
            "Restore it from another member",
            db->path);
    case MARK_NONE:
        break;
    }
    out->page_size = header_page_size(header);
    out->n_pages = header_n_pages(header);
    if (header_change_counter(header) != header_valid_for(header) || out->n_pages == 0) {
        out->n_pages = (uint32_t)(size / out->page_size);
    }
    if (out->marked && db->page_size != 0) { /* count in dust's pages, which SQLite's need not equal */
        out->n_pages = (uint32_t)(((uint64_t)out->n_pages * out->page_size + db->page_size - 1) / db->page_size);
        out->page_size = db->page_size;
    }
    if ((sqlite3_int64)out->n_pages * out->page_size > size) {
        return err_set(e, DUST_CORRUPT, "%s is truncated: %lld bytes instead of %lld", db->path, (long long)size,
            (long long)out->n_pages * out->page_size);
    }
    out->wal = header[19] == 2;
    database_set_page_size(db, out->page_size);
    return DUST_OK;
}

bool database_set_page_size(struct database *db, uint32_t page_size)
{
    if (db->page_size == 0) {
        db->page_size = page_size;
    }
    return db->page_size == page_size;
}

static int open_file(struct database *db, const char *name, struct err *e)
{
    int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_MAIN_DB;
    int rv, tries = 0;

    do {
        rv = checkpoint_recover(db->base, name, e);
    } while (rv == DUST_BUSY && wait_for_readers(NULL, ++tries)); /* a plain program may be putting it back itself */
    if (rv != DUST_OK) {
        return rv;
    }
    db->file = calloc(1, (size_t)db->base->szOsFile + strlen(name) + 8); /* the name follows it */
    if (db->file == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    db->file_name = memcpy((char *)db->file + db->base->szOsFile + 4, name, strlen(name));
    if (own_fds_open_file(db->base, db->file_name, db->file, flags, &flags) != SQLITE_OK) {
        return err_set(e, DUST_IO, "cannot open %s for reading and writing", db->path);
    }
    if ((flags & SQLITE_OPEN_READONLY) != 0) {
        return err_set(e, DUST_REFUSED,
            "%s is read-only for this user: a member needs write permission on its database", db->path);
    }
    place_note(&db->app_place, name);
    return DUST_OK;
}

int database_open_file(struct database *db, struct database_content *out, struct err *e)
{
    struct placeholder_hold hold;
    int rv = placeholder_hold(db->path, &hold, e);

    if (rv != DUST_OK) {
        return rv;
    }
    rv = open_file(db, hold.name, e);
    placeholder_release(&hold);
    if (rv != DUST_OK) {
        return rv;
    }
    ownership_follow(db->path);
    return out != NULL ? read_content(db, out, e) : DUST_OK;
}

int database_reserve(struct database *db, struct database_content *out, struct err *e)
{
    const sqlite3_io_methods *m = db->file->pMethods;
    int rc, tries = 0;

    do {
        rc = m->xLock(db->file, SQLITE_LOCK_SHARED);
        rc = rc == SQLITE_OK ? m->xLock(db->file, SQLITE_LOCK_RESERVED) : rc;
        if (rc != SQLITE_OK) {
            m->xUnlock(db->file, SQLITE_LOCK_NONE); /* a writer that waits for its readers would wait for us */
        }
    } while (rc == SQLITE_BUSY && wait_for_readers(NULL, ++tries));
    return rc == SQLITE_OK ? read_content(db, out, e)
                           : err_set(e, rc == SQLITE_BUSY ? DUST_BUSY : DUST_IO,
                                 "cannot lock %s: another program is writing to it; try again", db->path);
}

int database_read_raw(void *ctx, void *buf, uint32_t n, uint64_t offset)
{
    struct database *db = ctx;

    return app_read(db->file->pMethods, db->file, buf, n, offset);
}

/* ---- checkpoint ---- */

struct folding {
    struct database *db;
    struct fold *fold;
    uint32_t at;
};

/* The sums of the pages to be folded, and that they are still what was staged. */
static int begin_sums(struct database *db, const struct fold *fold, struct err *e)
{
    struct sums_change *changes;
    int rv = DUST_OK;

    if (db->sums == NULL) {
        return DUST_OK;
    }
    changes = malloc((fold->n + 1) * sizeof *changes);
    if (changes == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    for (uint32_t i = 0; rv == DUST_OK && i < fold->n; i++) {
        changes[i].pgno = fold->pages[i].pgno;
        changes[i].sum = page_sum(store_frame(db->store, fold->pages[i].node), db->page_size);
        if (!store_frame_sound(db->store, fold->pages[i].node, changes[i].sum)) {
            database_found_damage(db, changes[i].pgno, "pages");
            rv = err_set(
                e, DUST_CORRUPT, "checkpoint postponed: page %u is corrupt in %s/pages", changes[i].pgno, db->dir);
        }
    }
    if (rv == DUST_OK) {
        rv = sums_begin(db->sums, &fold->target.id, fold->target.n_pages, changes, fold->n, e);
    }
    free(changes);
    return rv;
}

static int next_page(void *ctx, uint32_t *pgno, const uint8_t **page, struct err *e)
{
    struct folding *f = ctx;

    (void)e;
    *pgno = 0;
    if (f->at < f->fold->n) {
        *pgno = f->fold->pages[f->at].pgno;
        *page = store_frame(f->db->store, f->fold->pages[f->at].node);
        f->at++;
    }
    return DUST_OK;
}

static int rewind_pages(void *ctx, struct err *e)
{
    struct folding *f = ctx;

    (void)e;
    f->at = 0;
    return DUST_OK;
}

static int pages_in_place(void *ctx, struct err *e)
{
    return database_in_place(((struct folding *)ctx)->db, e);
}

/* A crash may find app.db at the new version at once: the log on disk has to lead there before. */
int database_checkpoint(struct database *db, struct head_info *at, struct err *e)
{
    struct fold fold;
    struct err why;
    struct folding f = {.db = db, .fold = &fold};
    uint64_t begun_us = clock_us();
    struct fold_source src = {.ctx = &f,
        .marked = true,
        .lost_ok = true,
        .next = next_page,
        .rewind = rewind_pages,
        .in_place = pages_in_place,
        .busy = wait_for_readers};
    int rv;

    pthread_mutex_lock(&db->fold_mutex);
    if (db->held || db->held_for_old) {
        rv = err_set(e, DUST_BUSY,
            db->held ? "checkpoint postponed: this member is receiving the database from "
                       "another member"
                     : "checkpoint postponed: readers are still using the previous host "
                       "process's page store");
        goto unlock;
    }
    rv = database_in_place(db, e); /* before anything is done; and by checkpoint_fold, before it is declared done */
    if (rv == DUST_OK) {
        rv = hostlock_take(
            &db->lock, db->dir, e); /* lost for a moment (hostlock.h), it may be another process's by now */
    }
    if (rv != DUST_OK) {
        metrics_add(&db->metrics, METRIC_CHECKPOINT_FAILURES, 1);
        goto unlock;
    }
    rv = supersede(db, e);
    if (rv == DUST_OK) {
        rv = store_fold_begin(db->store, &fold, e);
    }
    if (rv != DUST_OK) {
        goto unlock;
    }
    writing_prepare(db);
    src.page_size = db->page_size;
    src.any_page_size = true;
    src.n_pages_after = fold.target.n_pages;
    src.id = fold.target.id;
    src.repeat_ok = db->repairing;
    src.is_new = fold.n_pages_before == 0;
    src.alone = db->alone;
    src.lengthening = &db->lengthening;
    src.n_pages_before = db->half_folded ? 0 : fold.n_pages_before;
    if (!fold.empty && store_wait_durable(db->store, &fold.target, DURABLE_WAIT_MS) != DUST_OK) {
        rv = err_set(e, DUST_BUSY,
            "checkpoint postponed: this member's log has not been flushed up to the latest committed version yet");
    } else if (!fold.empty) {
        rv = store_fold_keep(db->store, &fold, database_read_base, db, e);
        if (rv == DUST_OK) {
            rv = begin_sums(db, &fold, e);
        }
        if (rv == DUST_OK) {
            rv = writing_checkpoint(db, &src, fold.n_pages_before, e);
            db->half_folded = rv != DUST_OK;
            if (db->sums != NULL && sums_end(db->sums, rv == DUST_OK, &why) != DUST_OK) {
                report_err(&db->report, &why);
            }
        }
        metrics_add(&db->metrics, rv == DUST_OK ? METRIC_CHECKPOINTS : METRIC_CHECKPOINT_FAILURES, 1);
        times_add(&db->metrics.times[TIMING_CHECKPOINT], clock_us() - begun_us);
    } else if (src.alone != db->marked_alone && src.n_pages_after != 0) {
        rv = writing_marker(db, &src, e);
    }
    if (rv == DUST_OK) {
        db->marked_alone = src.alone;
    }
    if (rv == DUST_OK && at != NULL) {
        *at = fold.target;
    }
    store_fold_end(db->store, &fold, rv);
unlock:
    pthread_mutex_unlock(&db->fold_mutex);
    return rv;
}

void database_hold_for_old(struct database *db, bool hold)
{
    pthread_mutex_lock(&db->fold_mutex);
    db->held_for_old = hold;
    pthread_mutex_unlock(&db->fold_mutex);
}

bool database_hold(struct database *db, bool hold)
{
    if (!hold) {
        pthread_mutex_lock(&db->fold_mutex);
    } else if (pthread_mutex_trylock(&db->fold_mutex) != 0) {
        return false;
    }
    db->held = hold;
    pthread_mutex_unlock(&db->fold_mutex);
    return true;
}

/* ---- the marks by themselves ---- */

struct first_page {
    struct database *db;
    uint8_t *page; /* NULL: no page is changed */
    bool given;
};

static int next_first(void *ctx, uint32_t *pgno, const uint8_t **page, struct err *e)
{
    struct first_page *f = ctx;

    (void)e;
    *pgno = f->page != NULL && !f->given ? 1 : 0;
    *page = f->page;
    f->given = true;
    return DUST_OK;
}

static int rewind_first(void *ctx, struct err *e)
{
    (void)e;
    ((struct first_page *)ctx)->given = false;
    return DUST_OK;
}

static int first_in_place(void *ctx, struct err *e)
{
    return database_in_place(((struct first_page *)ctx)->db, e);
}

static int fold_marks(
    struct database *db, struct first_page *f, bool marked, const struct vid *id, uint32_t n_pages, struct err *e)
{
    struct fold_source src = {.ctx = f,
        .page_size = db->page_size,
        .n_pages_after = n_pages,
        .id = *id,
        .any_page_size = true,
        .marked = marked,
        .alone = db->id == 0 || db->alone,
        .next = next_first,
        .rewind = rewind_first,
        .in_place = first_in_place,
        .busy = wait_for_readers};
    int rv;

    pthread_mutex_lock(&db->fold_mutex);
    if (!marked && db->sums != NULL) {
        sums_set(db->sums, 1, 0); /* if it can be neither finished nor undone now, page 1 may be the new one */
    }
    rv = writing_fold(db, &src, marked, e);
    if (rv == DUST_OK && marked && db->sums != NULL) {
        rv = database_sums_renew(db, id, n_pages, e);
    }
    pthread_mutex_unlock(&db->fold_mutex);
    return rv;
}

int database_first_page(struct database *db, uint8_t *page, struct err *e)
{
    bool is_marked;

    if (db->file->pMethods->xRead(db->file, page, (int)db->page_size, 0) != SQLITE_OK) {
        return err_set(e, DUST_IO, "cannot read page 1 of %s", db->path);
    }
    is_marked = mark_read(page, NULL) == MARK_DUST;
    mark_clear(page);
    if (!(is_marked && db->id != 0) && !header_make_placeholder(page)) { /* a repeated import has the same pages */
        header_advance(page);
    }
    return DUST_OK;
}

int database_begin(struct database *db, const struct vid *id, uint32_t n_pages, struct err *e)
{
    struct first_page f = {.db = db, .page = malloc(db->page_size)};
    struct timespec changed = file_time_of(db->path);
    int rv;

    if (f.page == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    rv = database_first_page(db, f.page, e);
    if (rv == DUST_OK) {
        rv = fold_marks(db, &f, true, id, n_pages, e);
        db->alone = db->marked_alone = db->id == 0 || db->alone;
    }
    if (rv == DUST_OK && changed.tv_nsec != UTIME_OMIT) { /* the marks are no change of the data */
        file_time_set(db->path, changed);
        if (db->store != NULL && store_page_size(db->store) != 0) { /* an added database has no store yet */
            last_change_resume(db->store, f.page, changed);
        }
    }
    free(f.page);
    return rv;
}

/* Play back what a change of the marks that failed has left. */
static int settle(struct database *db, struct err *e)
{
    int rv = database_file_in_place(db, e), tries = 0, reserved = 0;

    if (rv != DUST_OK) {
        return rv;
    }
    pthread_mutex_lock(&db->fold_mutex);
    db->file->pMethods->xUnlock(db->file, SQLITE_LOCK_NONE); /* of a start that got no further than database_reserve */
    do {
        rv = writing_settle(db, e);
    } while (rv == DUST_BUSY && wait_for_readers(NULL, ++tries));
    if (rv == DUST_BUSY && db->app_lock.fd >= 0 && applock_reserved(&db->app_lock, &reserved) == SQLITE_OK &&
        reserved) {
        rv = DUST_OK; /* a plain writer: it has played back what there was */
    }
    pthread_mutex_unlock(&db->fold_mutex);
    return rv;
}

int database_end(struct database *db, struct err *e)
{
    struct first_page none = {.db = db};
    uint8_t header[HEADER_SIZE];
    struct head_info head;
    int rv = settle(db, e); /* without the marks, but with a journal that puts them back, it is not ended */

    if (rv != DUST_OK) {
        return rv;
    }
    if (db->file->pMethods->xRead(db->file, header, sizeof header, 0) != SQLITE_OK) {
        return err_set(e, DUST_IO, "cannot read page 1 of %s", db->path);
    }
    if (mark_read(header, NULL) == MARK_NONE) {
        return DUST_OK; /* the last time only the end of it failed; others may have written since */
    }
    store_agreed(db->store, &head);
    return fold_marks(db, &none, false, &head.id, head.n_pages, e);
}
