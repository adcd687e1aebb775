/* database - one member's database in this process: its files, its page store, its turn, and who replicates it.
 *
 * One per path and process; made and freed by whoever owns the registry of members, used by every open file. */
#ifndef DUST_VFS_DATABASE_H
#define DUST_VFS_DATABASE_H

#include <pthread.h>
#include <sqlite3.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "vfs/db/barrier.h"
#include "vfs/db/replicator.h"
#include "vfs/db/users.h"
#include "vfs/disk/checkpoint.h"
#include "vfs/disk/hostlock.h"
#include "vfs/disk/pagecache.h"
#include "vfs/disk/sums.h"
#include "vfs/store/store.h"
#include "vfs/util/metrics.h"
#include "vfs/paths/place.h"
#include "vfs/util/report.h"
#include "vfs/write/turn.h"

enum statements { STATEMENTS_OFF, STATEMENTS_TEXT, STATEMENTS_EXPANDED };
enum transactions { TRANSACTIONS_DEFERRED, TRANSACTIONS_IMMEDIATE, TRANSACTIONS_AUTO };

#define REPLACE_AFTER_DEFAULT_MS 20000u

struct database_options {
    uint32_t timeout_ms;          /* how long a commit waits for a majority that was lost */
    uint32_t turn_timeout_ms;     /* the option idle_timeout */
    uint32_t lock_timeout_ms;     /* 0: no limit */
    enum consistency consistency; /* of a connection that does not say */
    enum statements statements;
    enum transactions transactions;
    uint32_t speculative_reads; /* 0 or 1 */
    uint32_t split_commits;     /* 0 or 1 */
    uint32_t checkpoint_age_ms; /* how far app.db may lag behind; 0: no limit */
    uint32_t scrub_kib_per_s;   /* 0: no scrub */
    uint32_t scrub_interval_ms; /* the rest between two rounds of the scrub */
    uint32_t replace_after_ms;  /* until a spare replaces a voter that is down; 0: never */
    bool is_spare;              /* role=spare was given */
};

struct database {
    char *path;             /* full name of app.db */
    char *dir;              /* app.db-dust */
    struct database *first; /* the member's first database, which outlives this one; NULL: this is it */
    uint64_t id;            /* in the cluster; 0 for the first database */
    void *owner;            /* whoever has made this object */
    uint32_t page_size;     /* of dust's pages (vfs/file/layout.c); set once: see database_set_page_size */
    struct database_options options;
    struct hostlock lock;
    struct store *store;           /* NULL while another process hosts the member */
    bool named;                    /* `store` has the name by which others find it */
    struct store *bound;           /* in which snapshots are taken: by database_bound (attachment.h) only */
    struct attachment *attachment; /* NULL: this process has been the host from the beginning */
    void (*close_attachment)(struct attachment *a); /* set together with `attachment`; called by database_free */
    struct turn turn;
    uint64_t logged_holder, logged_loss; /* the last grants that slow_writer.c has logged */
    _Atomic unsigned contenders;         /* files of this process that have the turn or want it (vfs/file/waiting.h) */
    _Atomic uint32_t writer_thread;      /* of the one that has it; 0: none has */
    struct ticket reserved;              /* holds the turn for an attached process that had it from the host before */
    _Atomic uint32_t
        reserved_for;      /* that process's number then; 0: none; RESERVED_FOR_SENT: whoever has sent `awaited` */
    struct vid awaited;    /* the head of the host before, which was not agreed; set before this one serves */
    _Atomic int taking_in; /* how many transactions of this process, sealed for that one, are being taken in here */
    struct replicator rep;
    struct report report;
    struct metrics metrics;
    sqlite3_vfs *base;       /* the VFS underneath, of the SQLite copy that opened the member first */
    sqlite3_file *file;      /* our own handle, for checkpoints and for reading pages of app.db */
    char *file_name;         /* by which it was opened (vfs/paths/placeholder.h); freed with it */
    struct applock app_lock; /* its lock, during a checkpoint */
    struct file_place app_place, host_place, raft_place; /* of app.db, and of two things in the folder */
    pthread_mutex_t fold_mutex;                          /* one fold at a time */
    struct sums *sums;                                   /* of the pages of app.db; NULL: not checked */
    struct pagecache cache;                              /* of some of them */
    _Atomic uint32_t damaged; /* a page that was found damaged, 0: none since the last repair */
    _Atomic bool verifying;   /* reads and writes wait for app.db to be compared with another member's */
    _Atomic uint64_t origin;  /* this member's id */
    _Atomic uint64_t origin_seq;
    bool held;              /* under fold_mutex: no checkpoint for now */
    bool held_for_old;      /* likewise: what a former host had is still being read */
    bool half_folded;       /* likewise: a checkpoint failed, and some of its pages may be in app.db */
    bool repairing;         /* a checkpoint may change pages without a new version: they were damaged */
    _Atomic bool caught_up; /* a local read need not ask: the commit index known at start has been reached */
    _Atomic bool left;      /* no member any more: connections that are open are refused */
    _Atomic int n_files;    /* open files on it, and those being opened: while there are any, it is not released */
    struct users users;
    struct lengthening lengthening;
    struct barrier barrier; /* that of the first database serves all */
    _Atomic uint64_t stamp_ns; /* the time that the file was last given (writing.h) */
    uint64_t stamped_ms;       /* limits how often that happens */
    _Atomic bool alone;        /* the cluster has one member */
    _Atomic bool marked_alone; /* what the header marker says about that; the next checkpoint makes it agree */
};

/* Make a database object for a member that another process may host. `dir` has to exist. */
int database_prepare(
    struct database **out, sqlite3_vfs *base, const char *path, const struct database_options *opt, struct err *e);

/* Makes it an added database of the member that `first` belongs to. Its errors and metrics count as that one's. */
void database_belong_to(struct database *db, struct database *first, uint64_t id);

/* Why a connection is refused once `left` is set. */
const char *database_left_text(const struct database *db);

/* This process is the host: others find its page store, and nobody may begin in that of the one before any more. Before
 * anything is served, and before app.db is written. DUST_IO, DUST_NOMEM. */
int database_supersede(struct database *db, struct err *e);

/* Undo what was done since database_host (vfs/ipc/takeover.h), which has not led to a host. */
void database_unhost(struct database *db);

/* Open app.db through the base VFS and learn page size, size and version of what it holds (its journal played back
 * first). *marked: it carries the marks of version *id. n_pages 0: the file is empty, page size unknown.
 * No lock is taken, so if a plain program may be writing, pass NULL for `out`, and let database_reserve read the file. */
struct database_content {
    bool marked;
    struct vid id;
    uint32_t page_size, n_pages;
    bool wal; /* the file is in WAL mode */
};
int database_open_file(struct database *db, struct database_content *out, struct err *e);

/* Sets the page size, if it is not known yet. False: it is known, and is another one. It never changes, since connections
 * read it without a lock, also while another thread makes this process the host. */
bool database_set_page_size(struct database *db, uint32_t page_size);

/* Before an ordinary database becomes a member's: keep others from writing it until database_begin is done, or the file is
 * closed, and learn what it holds now. DUST_BUSY; the rest as above. */
int database_reserve(struct database *db, struct database_content *out, struct err *e);

/* Checks that the paths of app.db and of the data directory still lead to the files that are open here. Returns
 * DUST_MOVED, with advice in *e, if one does not. Blocking; any thread (in_place.c). */
int database_in_place(struct database *db, struct err *e);

/* The same check for app.db only. */
int database_file_in_place(struct database *db, struct err *e);

/* Has app.db or the data directory been deleted, while no process has a connection? A file that was only moved can come back,
 * and does not count. Blocking; any thread, but not beside database_release. */
bool database_is_abandoned(struct database *db);

/* Host: as store_wait_agreed; and the replicator is told that it is waited for. */
int database_wait_agreed(struct database *db, uint64_t seq, uint32_t timeout_ms);

/* Close everything, but keep the object and its names for those who still point to it. No file may be open on it. Call
 * attachment_release first. */
void database_release(struct database *db);

/* Close and free everything. No file may be open on it. NULL is fine. */
void database_free(struct database *db);

/* Read app.db as SQLite is to see it: marks hidden, zeros beyond the end. A store_base_fn; ctx is the database.
 * The bytes lie within one page. */
int database_read_base(void *ctx, void *buf, uint32_t n, uint64_t offset);

/* As database_read_base, whatever the page's checksum says: for comparing with others. */
int database_read_raw(void *ctx, void *buf, uint32_t n, uint64_t offset);

/* Read the checksums of app.db, which is at version `id`, and make those anew that are not known. Before anything reads.
 * DUST_IO, DUST_NOMEM, DUST_FULL. */
int database_sums_open(struct database *db, const struct vid *id, uint32_t n_pages, struct err *e);

/* Were checksums rebuilt from app.db, which has not been compared with another member's since? Any thread. */
bool database_unverified(const struct database *db);

/* The pages have been compared, or there is nobody to compare them with. */
void database_verified(struct database *db);

/* Make all of them anew, as those of version `id`: of what app.db holds and has been found to be right. */
int database_sums_renew(struct database *db, const struct vid *id, uint32_t n_pages, struct err *e);

/* A store_base_fn has read this page of app.db, by whatever handle: is it what was written?
 * SQLITE_OK or SQLITE_CORRUPT, which only counts if no checkpoint wrote the page
 * meanwhile: store_read knows; then it is for the caller to report it (database_found_damage). */
int database_check(struct database *db, uint32_t pgno, const void *page);

/* One xRead of app.db as a program is to see it: marks hidden, zeros beyond the end. SQLITE_IOERR_CORRUPTFS: the disk does not
 * give these bytes, asked twice: the page is as damaged as one with wrong bytes. SQLITE_IOERR_READ: anything else. */
int app_read(const sqlite3_io_methods *m, sqlite3_file *file, void *buf, uint32_t n, uint64_t offset);

/* The file in which a page is damaged, if this result of store_read (or, negative, of a store_base_fn) says so; else NULL. */
const char *damage_in(int rv);

/* A page is not what it was: say so, and have it repaired. `where`: what damage_in says. */
void database_found_damage(struct database *db, uint32_t pgno, const char *where);

/* Somebody says that this page is damaged: look, and if it is, database_found_damage. */
void database_look_for_damage(struct database *db, uint32_t pgno);

/* Are all pages of the newest agreed version what was written? DUST_CORRUPT, and then as database_found_damage;
 * DUST_IO. */
int database_whole(struct database *db, struct err *e);

/* Bring app.db to the newest agreed version. DUST_BUSY: a plain reader is in the way. DUST_MOVED: app.db or the folder is
 * not under its name any more, and nothing was changed; then the log must not be cut. Blocking; any thread but the
 * loop's. *at (may be NULL): the version app.db is at afterwards. */
int database_checkpoint(struct database *db, struct head_info *at, struct err *e);

/* As database_hold, waiting for the one that is running; for as long as what a former host had is still being read. */
void database_hold_for_old(struct database *db, bool hold);

/* What this process has is as new as the cluster was when it began: from now on a local read need not ask. */
void database_caught_up(struct database *db);

/* … it is not what the cluster has agreed on: from now on every read asks. */
void database_strayed(struct database *db);

/* Hold off checkpoints (database_checkpoint answers DUST_BUSY), or let them go on. Returns false if one is running. */
bool database_hold(struct database *db, bool hold);

/* Make app.db, as it stands, version `id` of a new cluster: both marks, and a change counter advanced by one so that
 * connections that are open on it notice. Before store_format. */
int database_begin(struct database *db, const struct vid *id, uint32_t n_pages, struct err *e);

/* Reads page 1 as database_begin is going to write it, without the marks. */
int database_first_page(struct database *db, uint8_t *page, struct err *e);

/* Take both marks off app.db: an ordinary database again. Everything has to be folded. */
int database_end(struct database *db, struct err *e);

#endif
