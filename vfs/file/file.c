/* The methods of a member's main database file.
 *
 * The pager's cache. SQLite keeps its cached pages from one transaction to the next if the 16 bytes at offset 24 are
 * as it last saw them. Change counters repeat after a void transaction, so what decides here is the version: if the
 * snapshot is at the version that the cache is of, the true bytes are returned, else bytes that differ from those the
 * pager last saw. */
#include "vfs/file/file.h"

#include <sqlite3ext.h>
#include <stdlib.h>
#include <string.h>

#include "vfs/file/fencing.h"
#include "vfs/file/interrupt.h"
#include "vfs/file/layout.h"
#include "vfs/file/other_members.h"
#include "vfs/format/mark.h"
#include "vfs/paths/own_fds.h"
#include "vfs/paths/placeholder.h"

#define NAME_PREFIX_SIZE 4 /* zeros, by which SQLite finds the beginning of a file's name */

/* ---- reading ---- */

int file_take_slot(struct dfile *f, int i)
{
    struct err e;

    if (!f->has_slot[i]) {
        int rv = store_slot_take(f->store, &f->slot[i], &e);

        if (rv != DUST_OK) {
            e.code = DUST_BUSY; /* until some other connection is closed */
            return file_fail(f, &e, i == 1);
        }
        f->has_slot[i] = true;
    }
    return SQLITE_OK;
}

/* SQLite looks at the header before it takes its first lock. */
static int pin_for_peek(struct dfile *f, bool *pinned)
{
    int rc;

    *pinned = false;
    if (f->snap.seq != 0) {
        return SQLITE_OK;
    }
    rc = file_pin(f);
    *pinned = rc == SQLITE_OK;
    return rc;
}

static void unpin_after_peek(struct dfile *f, bool pinned)
{
    if (pinned) {
        store_unpin(f->store, &f->snap);
    }
}

static uint32_t n_pages_of(struct dfile *f)
{
    return write_is_active(f->write_state) ? f->txn.n_pages : layout_visible_pages(f);
}

static void pager_saw(struct dfile *f, uint32_t pgno, uint32_t offset, uint32_t n, const uint8_t *buf)
{
    if (pgno == 1 && offset <= 24 && offset + n >= 40 && n > 16) {
        memcpy(f->pager_bytes, buf + 24 - offset, 16);
        f->pager_known = true;
    }
}

/* The 16 bytes by which the pager decides whether its cache is still good. What it saw last is known here, so nothing
 * has to be read. */
static void answer_pager(struct dfile *f, uint8_t *buf)
{
    if (f->pager_known) {
        memcpy(buf, f->pager_bytes, 16);
        buf[15] ^= f->pager_seq != f->snap.seq;
    } else {
        memset(buf, 0xa5, 16); /* a connection just adopted: no database's header looks like this */
    }
    f->pager_seq = f->snap.seq;
}

/* A statement may be copying to another file, or to a temporary table. In an open transaction SQLite leaves there what it has
 * written until then, and lets it be committed, unless the error is one after which it rolls back. */
static int fit_to_undo(const struct dfile *f, int rc)
{
    bool stays = (rc & 0xff) == SQLITE_BUSY && file_writes_others_only(f) && f->lib->api->get_autocommit(f->conn) == 0;

    return stays ? SQLITE_INTERRUPT : rc;
}

static int f_read(sqlite3_file *file, void *out, int n, sqlite3_int64 offset)
{
    struct dfile *f = file_of(file);
    uint32_t size = f->db->page_size;
    uint8_t *buf = out;
    uint64_t end;
    bool pinned, first_page = offset < HEADER_SIZE;
    int rc, left = n;

    if (offset == 24 && n == 16 && f->snap.seq != 0 && !write_is_active(f->write_state)) {
        answer_pager(f, out);
        return SQLITE_OK;
    }

    rc = pin_for_peek(f, &pinned);
    if (rc != SQLITE_OK) {
        return rc;
    }
    end = (uint64_t)n_pages_of(f) * size;
    while (rc == SQLITE_OK && left > 0) {
        uint32_t within = (uint32_t)((uint64_t)offset % size);
        uint32_t part = size - within < (uint32_t)left ? size - within : (uint32_t)left;
        uint32_t pgno = (uint32_t)((uint64_t)offset / size) + 1;

        if ((uint64_t)offset >= end) {
            memset(buf, 0, (size_t)left);
            rc = SQLITE_IOERR_SHORT_READ;
            break;
        }
        if (f->upgrade.is_recording && !pinned) {
            upgrade_note(f, pgno, first_page);
        }
        if (f->upgrade.is_refused) {
            rc = upgrade_refuse(f);
            break;
        }
        if (f->upgrade.reads_old && !first_page) {
            rc = upgrade_read_old(f, pgno, within, part, buf);
        } else {
            rc = f->snap_lost ? SQLITE_BUSY_SNAPSHOT : file_read_guarded(f, pgno, within, part, buf, first_page);
        }
        f->snap_lost = write_is_active(f->write_state) && rc == SQLITE_BUSY_SNAPSHOT;
        f->torn = f->torn || (write_is_active(f->write_state) && rc != SQLITE_OK);
        if (rc == SQLITE_IOERR_CORRUPTFS) {
            rc = SQLITE_IOERR_READ; /* of the other SQLite says "malformed", and nobody has seen the page */
        }
        rc = fit_to_undo(f, rc);
        if (rc == SQLITE_OK && pgno == 1 && !pinned) {
            pager_saw(f, pgno, within, part, buf);
        }
        if (rc == SQLITE_OK && pgno == 1 && within == 0 && part >= HEADER_SIZE) {
            rc = file_header_agreed(f, buf);
        }
        offset += part;
        buf += part;
        left -= (int)part;
    }
    unpin_after_peek(f, pinned);
    return rc;
}

static int f_file_size(sqlite3_file *file, sqlite3_int64 *out)
{
    struct dfile *f = file_of(file);
    bool pinned;
    int rc = pin_for_peek(f, &pinned);

    if (rc == SQLITE_OK) {
        *out = (sqlite3_int64)n_pages_of(f) * f->db->page_size;
        unpin_after_peek(f, pinned);
    }
    return rc;
}

/* ---- writing ---- */

/* A restore brings the source's page 1 along as it is: its read and write versions (bytes 18 and 19), if that is in WAL
 * mode, and dust's marks, if it is a copy of a member's file. No version has either (mark.c). The page is another one
 * then than the pager has. */
static void plain_header(struct dfile *f, uint32_t node)
{
    uint8_t given[HEADER_SIZE], plain[HEADER_SIZE];

    store_frame_read(f->store, node, 0, given, sizeof given);
    memcpy(plain, given, sizeof plain);
    mark_hide(plain, 0, sizeof plain);
    plain[19] = 1;
    if (memcmp(given, plain, sizeof plain) != 0) {
        store_frame_write(f->store, node, 0, plain, sizeof plain);
        f->pager_differs = true;
    }
}

/* SQLite goes on without a lock where it means to keep the one it had: in locking_mode=EXCLUSIVE. An error of this kind
 * makes it drop its cache, and what it meant to write. */
static int without_lock(struct dfile *f)
{
    file_refuse(f, DUST_MISUSE,
        "cannot write without the write lock: a member's database does not support exclusive locking mode. Set PRAGMA "
        "locking_mode=NORMAL on it");
    return SQLITE_IOERR_LOCK;
}

/* SQLite drops its cache, with what it meant to write, only after these two kinds of errors. After any other one the pages that
 * it could not put back would stay there, and be written with the next transaction. */
static int write_failed(struct dfile *f, int rc)
{
    write_state_move(f, WRITE_FAILED);
    if (rc == SQLITE_FULL || (rc & 0xff) == SQLITE_IOERR) {
        return rc;
    }
    return rc == SQLITE_NOMEM ? SQLITE_IOERR_NOMEM : SQLITE_IOERR_WRITE;
}

int file_write(struct dfile *f, const void *in, int n, sqlite3_int64 offset)
{
    uint32_t size = f->db->page_size;
    const uint8_t *buf = in;

    if (!write_is_active(f->write_state)) {
        return without_lock(f);
    }
    if (write_is_committed(f->write_state)) { /* the old pages, in vain: see file_unlock */
        f->layered.wrote_late = true;
        pager_saw(f, (uint32_t)((uint64_t)offset / size) + 1, (uint32_t)((uint64_t)offset % size), (uint32_t)n, buf);
        return SQLITE_OK;
    }
    file_at_work(f);
    while (n > 0) {
        uint32_t pgno = (uint32_t)((uint64_t)offset / size) + 1, within = (uint32_t)((uint64_t)offset % size);
        uint32_t part = size - within < (uint32_t)n ? size - within : (uint32_t)n, node;
        struct err e;
        bool fresh;
        int rv = txn_frame(&f->txn, pgno, &node, &fresh, &e);

        if (rv != DUST_OK) {
            return write_failed(f, file_fail(f, &e, false));
        }
        if (fresh && part < size) {
            uint8_t *whole = file_spare_page(f);

            if (whole == NULL) {
                return write_failed(f, SQLITE_NOMEM);
            }
            memset(whole, 0, size);
            if (pgno <= f->snap.n_pages) {
                uint64_t seq;
                int rc = store_read_version(f->store, &f->snap, pgno, 0, size, whole, file_read_base, f, &seq);

                if (rc != DUST_OK) {
                    return write_failed(f, rc < 0 ? -rc : sqlite_code(rc));
                }
                speculation_note(f, seq); /* SQLite will find its other pages in this frame */
            }
            store_frame_write(f->store, node, 0, whole, size);
        }
        store_frame_write(f->store, node, within, buf, part);
        if (pgno == 1) {
            plain_header(f, node);
        }
        pager_saw(f, pgno, within, part, buf);
        if (pgno > f->txn.n_pages) {
            f->txn.n_pages = pgno;
        }
        offset += part;
        buf += part;
        n -= (int)part;
    }
    return SQLITE_OK;
}

static int tell_host(struct dfile *f, int rc)
{
    return rc != SQLITE_OK && f->lib->host->write_failed != NULL ? f->lib->host->write_failed(f, rc) : rc;
}

static int f_write(sqlite3_file *file, const void *in, int n, sqlite3_int64 offset)
{
    struct dfile *f = file_of(file);

    return tell_host(f, file_write(f, in, n, offset));
}

static int f_truncate(sqlite3_file *file, sqlite3_int64 size)
{
    struct dfile *f = file_of(file);

    if (!write_is_active(f->write_state)) {
        return without_lock(f);
    }
    if (!write_is_committed(f->write_state)) { /* after the commit point the new size is part of the version */
        txn_truncate(&f->txn, (uint32_t)((size + f->db->page_size - 1) / f->db->page_size));
    }
    return SQLITE_OK;
}

/* For the statement hook: SQLite rolls back now. */
static int told(struct dfile *f, int rc)
{
    f->refused = f->refused || rc != SQLITE_OK;
    return tell_host(f, rc);
}

static int f_sync(sqlite3_file *file, int flags)
{
    struct dfile *f = file_of(file);

    (void)flags;
    return told(
        f, layered_sync(f)); /* otherwise FCNTL_SYNC has done it: durability does not hang on PRAGMA synchronous */
}

/* ---- locks, control ---- */

static int f_lock(sqlite3_file *file, int level)
{
    struct dfile *f = file_of(file);

    return tell_host(f, file_lock(f, level));
}

static int f_unlock(sqlite3_file *file, int level)
{
    struct dfile *f = file_of(file);
    int rc = layered_unlock(f, level);

    file_unlock(f, level);
    return told(f, rc);
}

static int f_check_reserved(sqlite3_file *file, int *out)
{
    (void)file;
    *out = 1; /* a journal beside the file is a checkpoint's: never hot for dust */
    return SQLITE_OK;
}

static int agreed_too(struct dfile *f)
{
    bool is_newest, has_lost;
    INTERRUPTIBLE(f);
    struct err lost;
    int rv;

    if (!write_is_active(f->write_state) || f->joint.follows_commit) {
        return SQLITE_OK;
    }
    /* Nothing was changed. What the program saw meanwhile has to be true all the same. */
    has_lost = waiting_has_lost(f, &lost);
    is_newest = file_is_newest(f);
    file_pass_turn(f);
    rv = is_newest ? file_wait_agreed(f, f->snap.seq, &f->snap_id) : DUST_STALE;
    f->snap_ahead = f->snap_ahead && rv != DUST_OK;
    f->speculation.gives_answer = false; /* the result below is the statement's */
    f->speculation.is_unconfirmed = f->speculation.is_unconfirmed && !is_newest;
    if (rv != DUST_OK && wait_cancelled() != DUST_OK) {
        return file_refuse_interrupted_commit(f);
    }
    if (rv == DUST_VOID || (rv == DUST_OK && store_snap_void(f->store, &f->snap))) {
        return SQLITE_BUSY_SNAPSHOT;
    }
    if (!is_newest && has_lost) {
        return file_fail(f, &lost, true);
    }
    if (!is_newest) { /* cut off from the others, this member may not know yet what they have written */
        return file_refuse(f, DUST_STALE,
            "the transaction changed nothing, but it may have missed newer commits from other members: roll back and "
            "retry");
    }
    if (rv == DUST_OK) {
        return SQLITE_OK;
    }
    file_set_unknown(f, NULL, 0);
    return file_refuse(f, DUST_UNKNOWN,
        "the transaction changed nothing, but what it read is based on an earlier one that has not committed yet. It "
        "is "
        "safe to retry when a majority is up");
}

/* SQLite lowers the lock next, unless it means to keep it. The transaction is over all the same. */
static int commit_phase_two(struct dfile *f)
{
    int rc = write_is_committed(f->write_state) ? layered_check_whole(f) : agreed_too(f);

    write_state_accept(f);
    file_unlock(f, SQLITE_LOCK_SHARED);
    return rc;
}

static int f_control(sqlite3_file *file, int op, void *arg)
{
    struct dfile *f = file_of(file);

    switch (op) {
    case SQLITE_FCNTL_SYNC:
        f->joint.has_super_journal = arg != NULL;
        return layered_announce(f, arg != NULL) ? SQLITE_OK : told(f, file_commit(f));
    case SQLITE_FCNTL_COMMIT_PHASETWO:
        return layered_postpone(f) ? SQLITE_OK : told(f, commit_phase_two(f));
    case LAYERED_FCNTL_FILE:
        *(struct dfile **)arg = f;
        return SQLITE_OK;
    case SQLTEXT_FCNTL_ADD:
        sqltext_add(&f->sql, arg);
        return SQLITE_OK;
    case SQLITE_FCNTL_PRAGMA:
        return file_pragma(f, arg);
    case FCNTL_NO_READ_LEASE:
        f->takes_no_lease = true;
        f->consistency = f->consistency == CONSISTENCY_CURRENT ? CONSISTENCY_LOCAL : f->consistency;
        return SQLITE_OK;
    case FCNTL_HOLDS_WRITE_LOCK:
        *(bool *)arg = file_holds_turn(f);
        return SQLITE_OK;
    case SQLITE_FCNTL_PDB:
        file_connection(f, *(sqlite3 **)arg);
        return SQLITE_OK;
    case SQLITE_FCNTL_VFSNAME:
        *(char **)arg = f->lib->api->mprintf("dust/%s", f->lib->base->zName);
        return *(char **)arg != NULL ? SQLITE_OK : SQLITE_NOMEM;
    case SQLITE_FCNTL_HAS_MOVED:
        *(int *)arg = 0;
        return SQLITE_OK;
    case SQLITE_FCNTL_MMAP_SIZE:
        *(sqlite3_int64 *)arg = f->mmap_size;
        return SQLITE_OK;
    case SQLITE_FCNTL_BUSYHANDLER:
        f->busy = (int (*)(void *))((void **)arg)[0];
        f->busy_arg = ((void **)arg)[1];
        return SQLITE_OK;
    case SQLITE_FCNTL_OVERWRITE: /* only a VACUUM sends it */
        f->is_rewrite = true;
        return SQLITE_OK;
    case SQLITE_FCNTL_SIZE_HINT:
    case SQLITE_FCNTL_CHUNK_SIZE:
        return SQLITE_OK;
    default:
        return SQLITE_NOTFOUND;
    }
}

static int f_sector_size(sqlite3_file *file)
{
    (void)file;
    return 512;
}

static int f_characteristics(sqlite3_file *file)
{
    (void)file;
    return SQLITE_IOCAP_POWERSAFE_OVERWRITE | SQLITE_IOCAP_SEQUENTIAL;
}

static int f_fetch(sqlite3_file *file, sqlite3_int64 offset, int n, void **page)
{
    (void)file;
    (void)offset;
    (void)n;
    *page = NULL;
    return SQLITE_OK;
}

/* Without a page it says that the whole map is to go. A connection that was taken over may have one, of a file that can
 * become shorter than that. */
static int f_unfetch(sqlite3_file *file, sqlite3_int64 offset, void *page)
{
    struct dfile *f = file_of(file);

    return f->real_methods->iVersion >= 3 ? f->real_methods->xUnfetch(f->real, offset, page) : SQLITE_OK;
}

/* ---- life ---- */

void file_let_go(struct dfile *f)
{
    remote_close(f);
    txn_deinit(&f->txn);
    sums_peek_free(f->peek);
    f->peek = NULL;
    stuck_sign_lower(&f->stuck_sign);
    file_unbind(f);
}

/* Let go of everything but the file underneath. */
static void release(sqlite3_file *file, struct dfile *f)
{
    f->lib->host->closing(f->lib, f);
    journals_remove(&f->journal);
    upgrade_end(f);
    free(f->upgrade.pages);
    if (f->forked) { /* what it holds is the parent's */
        file->pMethods = f->adopted ? f->real_methods : NULL;
        sqltext_deinit(&f->sql);
        return;
    }
    file_unlock(f, SQLITE_LOCK_NONE);
    waiting_ended(f);
    turn_drop(&f->db->turn, &f->ticket);
    if (users_remove(&f->db->users, f->is_bystander) && f->lib->host->last_closing != NULL) {
        f->lib->host->last_closing(f);
    }
    file_let_go(f);
    sqltext_deinit(&f->sql);
    file->pMethods = f->adopted ? f->real_methods : NULL;
    f->lib->host->close(f->db);
}

static int f_close(sqlite3_file *file)
{
    struct dfile *f = file_of(file);
    int rc = SQLITE_OK;

    release(file, f);
    if (f->real->pMethods != NULL) {
        if (f->placeholder != NULL) {
            placeholder_follow(f->placeholder);
        }
        rc = f->real_methods->xClose(f->real);
    }
    free(f);
    return rc;
}

void file_own_methods(struct dfile *f)
{
    f->methods.m = (sqlite3_io_methods){
        .iVersion = 1,
        .xClose = f_close,
        .xRead = f_read,
        .xWrite = f_write,
        .xTruncate = f_truncate,
        .xSync = f_sync,
        .xFileSize = f_file_size,
        .xLock = f_lock,
        .xUnlock = f_unlock,
        .xCheckReservedLock = f_check_reserved,
        .xFileControl = f_control,
        .xSectorSize = f_sector_size,
        .xDeviceCharacteristics = f_characteristics,
        .xFetch = f_fetch, /* an adopted connection may call these two, whatever iVersion says */
        .xUnfetch = f_unfetch,
    };
}

void file_set_options(struct dfile *f, const struct database_options *o)
{
    f->consistency = (int)o->consistency;
    f->statements = o->statements;
    f->options.immediate = o->transactions == TRANSACTIONS_IMMEDIATE;
    f->options.automatic = o->transactions == TRANSACTIONS_AUTO;
    f->options.speculative_reads = o->speculative_reads != 0;
    f->options.split_commits = o->split_commits != 0;
}

static struct dfile *dfile_new(struct sqlite_lib *lib, struct database *db, size_t name_size)
{
    /* The underlying file follows it, and then the name of a placeholder. */
    struct dfile *f = calloc(1, sizeof *f + (size_t)lib->base->szOsFile + name_size);

    if (f == NULL) {
        return NULL;
    }
    f->lib = lib;
    f->db = db;
    f->methods.file = f;
    file_own_methods(f);
    f->remote.link.fd = -1;
    file_set_options(f, &db->options);
    f->freshness_ms = FRESHNESS_DEFAULT_MS;
    f->token = fencing_token_for(db->first != NULL ? db->first->path : db->path);
    ticket_init(&f->ticket);
    return f;
}

struct dfile *file_of(sqlite3_file *f)
{
    return f != NULL && f->pMethods != NULL && f->pMethods->xClose == f_close
               ? ((const struct dfile_methods *)(const void *)f->pMethods)->file
               : NULL;
}

static int open_placeholder(struct dfile *f, int flags)
{
    sqlite3_vfs *base = f->lib->base;
    int rc;

    flags &= ~(SQLITE_OPEN_CREATE | SQLITE_OPEN_URI);
    f->placeholder = (char *)f->real + base->szOsFile + NAME_PREFIX_SIZE;
    rc = own_fds_open_file(base, placeholder_name(f->db->path, f->placeholder), f->real, flags, NULL);
    if (rc != SQLITE_OK && f->real->pMethods == NULL && placeholder_follow(f->placeholder)) {
        rc = own_fds_open_file(base, f->placeholder, f->real, flags, NULL);
    }
    return rc;
}

int file_open(struct sqlite_lib *lib, struct database *db, int consistency, const char *name, sqlite3_file *memory,
    int flags, int *out_flags)
{
    bool is_placeholder = db->id == 0 && placeholder_exists(db->path);
    struct dfile *f = dfile_new(lib, db, is_placeholder ? NAME_PREFIX_SIZE + DATA_PATH_SIZE : 0);
    int rc;

    if (f == NULL) {
        return SQLITE_NOMEM;
    }
    f->real = (sqlite3_file *)(f + 1);
    /* A file that cannot be opened for writing just now is opened for reading only. That is enough here: it is the member
     * that writes to it, and that has made it. */
    rc = is_placeholder ? open_placeholder(f, flags)
                        : own_fds_open_file(lib->base, name, f->real, flags & ~SQLITE_OPEN_CREATE, NULL);
    if (rc != SQLITE_OK) {
        if (f->real->pMethods != NULL) {
            f->real->pMethods->xClose(f->real);
        }
        free(f);
        return rc;
    }
    f->real_methods = f->real->pMethods;
    f->options.read_only = (flags & SQLITE_OPEN_READONLY) != 0;
    f->pager_known = true; /* a new pager: its cache is empty */
    journals_add(&f->journal, lib->api, name);
    users_add(&db->users, db->base, db->path, db->dir);
    if (consistency >= 0) {
        f->consistency = consistency;
    }
    if (lib->host->opened != NULL) {
        lib->host->opened(f);
    }
    if (out_flags != NULL) {
        *out_flags = flags;
    }
    memory->pMethods = &f->methods.m;
    return SQLITE_OK;
}

int file_adopt(struct sqlite_lib *lib, struct database *db, sqlite3_file *real, sqlite3 *conn, struct err *e)
{
    struct dfile *f = dfile_new(lib, db, 0);

    if (f == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    f->adopted = true;
    f->adopting = true;
    f->real = real;
    f->real_methods = real->pMethods;
    f->conn = conn;
    f->options.read_only = lib->api->db_readonly(conn, "main") == 1;
    real->pMethods = &f->methods.m;
    journals_add(&f->journal, lib->api, lib->api->db_filename(conn, "main"));
    atomic_fetch_add(&db->n_files, 1); /* given back by host->close */
    users_add(&db->users, db->base, db->path, db->dir);
    lib->host->connected(lib, f, conn);
    return DUST_OK;
}

bool file_uses_dust_vfs(const struct dfile *f)
{
    sqlite3_vfs *vfs = NULL;

    return !f->adopted || (f->lib->api->file_control(f->conn, "main", SQLITE_FCNTL_VFS_POINTER, &vfs) == SQLITE_OK &&
                              vfs == f->lib->registered);
}

void file_adopted(sqlite3_file *file, bool ok)
{
    struct dfile *f = file_of(file);

    f->adopting = false;
    if (!ok) {
        release(file, f);
        free(f);
    }
}
