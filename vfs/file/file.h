/* file - the file methods that SQLite calls for the main database of a member.
 *
 * States of an open file, by its SQLite lock:
 *
 *   NONE ──xLock(SHARED): pin a snapshot──▶ SHARED ──xLock(RESERVED): have the turn, be at the head──▶ WRITING
 *     ▲                                       ▲                                                          │
 *     └────────────xUnlock(NONE)──────────────┴──xUnlock(SHARED): drop the pages, or move to the version ┘
 *                                                committed; pass the turn
 *
 * In WRITING, FCNTL_SYNC is the commit point (seal.c), and FCNTL_COMMIT_PHASETWO says that SQLite takes it for
 * committed. Everything is used by one thread at a time, under the mutex of SQLite's connection.
 * Under another VFS the commit point is later (layered.h). write_state.h has the states of a write transaction. */
#ifndef DUST_VFS_FILE_H
#define DUST_VFS_FILE_H

#include "vfs/db/database.h"
#include "vfs/disk/ahead.h"
#include "vfs/file/joint.h"
#include "vfs/file/journals.h"
#include "vfs/file/layered.h"
#include "vfs/file/lib.h"
#include "vfs/file/remote.h"
#include "vfs/file/speculation.h"
#include "vfs/file/stuck_sign.h"
#include "vfs/file/upgrade.h"
#include "vfs/file/waiting.h"
#include "vfs/file/write_state.h"
#include "vfs/file/sqltext.h"
#include "vfs/format/lock_table.h"
#include "vfs/format/mark.h"
#include "vfs/store/txn.h"
#include "vfs/write/pace.h"

#define FRESHNESS_DEFAULT_MS 1000u

struct dfile_methods {
    sqlite3_io_methods m; /* first */
    struct dfile *file;
    int (*inherited)(sqlite3_file *, int op, void *); /* forked.c: xFileControl as it was */
};

/* How a connection's transactions behave. */
struct file_options {
    bool speculative_reads;
    bool split_commits;
    bool immediate;  /* transactions=immediate */
    bool automatic;  /* transactions=auto */
    bool read_only;  /* the file was opened read-only */
    bool query_only; /* PRAGMA query_only is on */
};

/* What is refused after the connection's transaction was lost (ext/conn/lost_transaction.h). */
enum loss {
    LOSS_NONE,
    LOSS_NO_READS, /* nor writes */
    LOSS_NO_WRITES,
    LOSS_REPORTED /* the same, and the program is getting its second error */
};

struct dfile {
    struct dfile_methods methods;
    struct sqlite_lib *lib;
    struct database *db;
    struct ahead ahead;     /* hosted here: pages of app.db */
    struct pagecache_user cached; /* … likewise */
    uint8_t *spare_page;          /* see file_spare_page */
    uint32_t spare_page_size;
    struct sums_peek *peek; /* hosted elsewhere: the checksums of app.db */
    struct store *store; /* in which `snap` is, or the next one will be; one reference */
    uint32_t n_bound;    /* how often that has become another one */
    struct remote remote; /* used while the member is hosted by another process */
    struct dfile *next;  /* of the same connection */
    struct journal_name journal;
    sqlite3 *conn;       /* NULL until known */
    bool shared;         /* another connection has it too, by a shared cache */
    sqlite3_file *real;  /* the file underneath */
    const sqlite3_io_methods *real_methods;
    char *placeholder; /* its name, if it was opened as one (vfs/paths/placeholder.h); else NULL */
    bool forked; /* inherited from the process that this one was forked from: see forked.h */
    bool is_bystander; /* see vfs/db/users.h */
    bool adopting;
    bool adopted; /* an open connection's own file, taken over */
    bool maybe_off; /* it may be in SQLite's journal_mode=OFF: see pragma.c */
    bool own_pragma;          /* the PRAGMA being prepared comes from the statement hook, not from the program */
    const char *journal_mode; /* the one that the program set last; NULL: none */
    bool journal_mode_real;   /* SQLite is in that mode, and can report it itself */
    bool saw_journal_mode;    /* the program's last PRAGMA journal_mode came here, so it has not set OFF */
    bool naming_wal;          /* see wal_answer.c */
    bool said_exclusive;      /* the program has set locking_mode=EXCLUSIVE */
    bool page_size_set;       /* the program has asked for a page size other than dust's */
    uint32_t vacuum_page_size; /* one that it asked for too late, which counts for VACUUM INTO; 0: none */
    int64_t mmap_size;        /* as the program has set it */
    int lock;     /* SQLITE_LOCK_… */
    int consistency;
    bool takes_no_lease; /* see FCNTL_NO_READ_LEASE */
    enum statements statements;
    struct file_options options;
    uint32_t freshness_ms;
    uint64_t unconfirmed_ms; /* when a read was last refused for want of a confirmation, 0 if the last was not */
    uint32_t retry_wait_ms;  /* … and for how long the next try may wait (confirmation.c) */

    struct snap snap;
    bool snap_ahead;    /* its version may not be agreed yet */
    struct vid snap_id; /* … and, hosted elsewhere, is this one; none: not known */
    struct speculation speculation;
    struct upgrade upgrade;
    uint32_t slot[2]; /* slot[0] holds snap; slot[1] a version just committed */
    bool has_slot[2];
    struct store *next_store; /* hosted elsewhere: where next_snap is, in next_slot; may be that of another host */
    uint32_t next_slot;
    uint64_t pager_seq; /* the version that the pager's cache is of; 0: unknown */
    uint8_t pager_bytes[16]; /* bytes 24..39 as the pager last saw them */
    bool pager_known;   /* pager_bytes is valid */
    uint8_t lasting[HEADER_LASTING_SIZE]; /* of the header, as it last got to see them of an agreed version */
    bool pager_differs; /* what the transaction being written has in page 1 is not what the pager has there */

    struct ticket ticket;
    struct pace pace;
    bool has_turn;
    uint64_t kept_ms; /* when it was last prolonged, by clock_coarse_ms */
    bool has_place; /* … or its ticket may be in the queue, with nobody waiting on it */
    bool by_hook; /* … taken by the statement hook, before the snapshot */
    bool is_reserved; /* … taken for a transaction that has not begun yet (reservation.h) */
    bool before_read; /* … taken before the transaction's first read, and kept until it ends (transactions=immediate) */
    bool in_vain; /* … not to be had by the hook for the statement under way, within its time */
    bool hooked;  /* the hook has told of a write, and so tells when one is over */
    int (*busy)(void *); /* SQLite's busy handler; NULL: not known, the connection was open before */
    void *busy_arg;
    bool waits; /* it has one that waits */
    struct waiting waiting;
    uint64_t token;       /* of the named lock that its commits need (fencing.h); 0: none */
    struct connection_tokens held; /* … and of the connection's own locks */
    struct store *expiry_store; /* while a read waits: the one that says when that lock expires (interrupt.h); else NULL */
    struct stuck_sign stuck_sign;
    const uint8_t *locks; /* the table of named locks that the commit under way carries (direct.h) */
    size_t locks_len;
    bool is_rewrite; /* the transaction may be a VACUUM; at the commit, seal.c checks that by its pages */

    struct txn txn;
    struct layered layered;
    struct joint joint;
    enum write_state write_state;
    bool torn;      /* The write transaction could not read a page, so a statement may have stopped partway. */
    bool snap_lost; /* It is torn because its snapshot is gone, and reads no more pages. */
    bool is_kept;   /* Its commit has failed with SQLITE_BUSY, so SQLite keeps it open: see file_keep_failed_commit. */
    bool undone;    /* The last write transaction ended without being accepted. The statement hook clears this. */
    bool refused;   /* SQLite got an error for a commit, or has rolled back after one of dust's. Likewise. */
    bool has_failed; /* dust has recorded an error. Likewise. */
    enum loss loss;
    struct snap next_snap;
    struct vid next_id; /* of the version committed */
    uint64_t next_after;
    struct sqltext sql; /* of the transaction so far */
    struct err last;   /* of the last failure */
    uint64_t last_us;  /* … when */
    bool is_last_recent;    /* … no other statement has begun since (ext/conn/last_failure.h) */
    bool is_last_of_commit; /* … it has ended a commit */
    unsigned n_commits;     /* since dust_reserve, with those whose outcome was unknown */
    uint64_t hinted_ms; /* when this statement last lacked a majority, or 0 (shell_hint.h) */
    struct vid unknown; /* the last transaction whose outcome was unknown; none: there was none */
    uint64_t unknown_after;
};

/* Open the member's file in memory of lib->vfs.szOsFile bytes. Takes over the reference on db, on success only. */
int file_open(struct sqlite_lib *lib, struct database *db, int consistency, const char *name, sqlite3_file *memory,
    int flags, int *out_flags);

/* Take over a file that a connection has open and idle. Takes over the reference on db. DUST_NOMEM. Until file_adopted
 * is called, PRAGMA journal_mode is SQLite's own, so that the connection can be told to keep its journal in memory. */
int file_adopt(struct sqlite_lib *lib, struct database *db, sqlite3_file *real, sqlite3 *conn, struct err *e);

/* Take the options that apply to one connection. */
void file_set_options(struct dfile *f, const struct database_options *o);

/* The adoption is complete (ok), or is to be undone. */
void file_adopted(sqlite3_file *file, bool ok);

/* Is this one of ours? Returns its dfile or NULL. */
struct dfile *file_of(sqlite3_file *f);

/* Does the connection open its journal through dust? One that was taken over may have kept another VFS. */
bool file_uses_dust_vfs(const struct dfile *f);

/* Give it the methods below, which it has when it is open. */
void file_own_methods(struct dfile *f);

/* ---- for the statement hook ---- */

/* Take the write turn before a statement takes its snapshot. If the connection had a busy timeout last time, it waits as
 * file_await_briefly does. DUST_OK; DUST_BUSY: it has a place in the queue, which it keeps for file_take_turn or until
 * file_return_turn; others: as that. */
int file_await_turn(struct dfile *f);

/* And wait longer. DUST_OK; DUST_BUSY: not within that time, the place is given up; DUST_CLOSED, DUST_FULL, DUST_IO. */
int file_take_turn(struct dfile *f, uint32_t timeout_ms);

/* With transactions=immediate, or upgrade.locks_early: would a read be the first of a transaction, and so need the write lock? */
bool file_locks_before_read(const struct dfile *f);

/* A statement begins. If an earlier one stopped partway with SQLITE_BUSY_SNAPSHOT, SQLite's cache holds its half-made
 * changes, which would look like a malformed database. This empties the cache, so that the error is repeated instead. */
void file_drop_torn_pages(struct dfile *f);

/* A statement ended: release the write lock, or the place in its queue, unless the transaction still needs it. */
void file_return_turn(struct dfile *f);

/* Wait until the version that the next row would come from is agreed: the snapshot held or, before one is taken, the
 * head if the file has the turn. DUST_OK, DUST_VOID, DUST_BUSY. */
int file_wait_to_show(struct dfile *f);

/* Record why such a wait failed. Returns `code`. */
int file_refuse_to_show(struct dfile *f, int code);

/* ---- between file.c, page.c, forked.c, binding.c, lock.c, seal.c and pragma.c ---- */

/* A connection has this file. A second one is refused, and from then on any lock: a file has one connection's hook and
 * transaction, and does not know which of them it is that calls. */
void file_connection(struct dfile *f, sqlite3 *conn);

/* Take or raise, lower or give up SQLite's lock. A SQLite code. */
int file_lock(struct dfile *f, int level);
void file_unlock(struct dfile *f, int level);

/* Hold the newest agreed version in the store as it is now. A SQLite code. */
int file_pin(struct dfile *f);

/* If no snapshot is held, go on in the store of the host as it is now, and have slot[0] there if that is another process. */
void file_bind(struct dfile *f);
void file_bind_now(struct dfile *f); /* none is; without the slot */

/* Give up everything in the store, which must not be in use, and the store. */
void file_unbind(struct dfile *f);

/* Gives back the page store, and all else that an unlocked file has of its member. */
void file_let_go(struct dfile *f);

/* Have a place for slot[i], 0 or 1, in the page store. A SQLite code. */
int file_take_slot(struct dfile *f, int i);

/* Wait until a version of the file's store is agreed, as store_wait_agreed, with store_patience. id: what is known of it,
 * or none. */
int file_wait_agreed(struct dfile *f, uint64_t seq, const struct vid *id);
int file_wait_agreed_for(struct dfile *f, uint64_t seq, const struct vid *id, uint32_t timeout_ms); /* … so long */
int file_wait_for_head(struct dfile *f); /* … the one that the next writer would stand on */

/* SQLite gets this page 1, or its header. It keeps the schema that it reads next, and takes it for good wherever it finds the
 * same number: so it has to be an agreed one. And so has the user_version, which may be copied to another file. A SQLite
 * code. */
int file_header_agreed(struct dfile *f, const uint8_t *page);

/* For a write transaction that has changed nothing: does its snapshot have all that was committed before it began? Asked of a
 * majority, except at the level `stale`. False also if that cannot be told in time. The turn may be passed on meanwhile. */
bool file_is_newest(struct dfile *f);

/* Has the connection a transaction open here already, so that SQLite cannot begin it again on a newer snapshot? */
bool file_in_transaction(const struct dfile *f);

/* Does the transaction write other files, or temporary tables, and not this one? (BEGIN IMMEDIATE is for all of them.) With
 * nothing to commit here, the answer would come too late for them, and SQLite may not even look at it. */
bool file_writes_others_only(const struct dfile *f);

/* A database in WAL mode that the same transaction writes, and that was opened or attached before this one: SQLite commits it
 * first, and cannot take that back if this one's part is refused. NULL: none, or it cannot be told. */
const char *file_wal_before(const struct dfile *f);

/* The transaction has changed pages: has SQLite kept what they were? */
bool file_has_journal(const struct dfile *f);

/* At the commit point: frees the disk space that the journal of a large transaction takes (memjournal.h). */
void file_discard_journal(const struct dfile *f);

/* The transaction is being worked on: what is called for each page and each statement of it, so that the turn is lost only
 * by one that stands still, not by one that is long. */
void file_at_work(struct dfile *f);

/* Pass the turn on, if the file has it. */
void file_pass_turn(struct dfile *f);

/* As turn_take_place and turn_keep, here or with the host. `sure`: as remote_turn_keep has it. */
int file_take_place(struct dfile *f, uint32_t timeout_ms, uint32_t lease_ms);
bool file_keep_turn(struct dfile *f, bool sure);

bool file_holds_turn(struct dfile *f);

/* With the turn: hold in slot[0] the version that a writer starts on. */
void file_pin_to_write(struct dfile *f);

/* Give up the place in the queue. */
void file_leave_queue(struct dfile *f);

/* In the host process, wait for the turn 10 ms at most, and as long as those before it would take if they were quick. As
 * file_await_turn. */
int file_await_briefly(struct dfile *f);

/* For connection_unknown: this is the transaction whose commit has just failed. `id` NULL: it changed nothing. */
void file_set_unknown(struct dfile *f, const struct vid *id, uint64_t after);

/* An error of this code and text, as file_fail. */
int file_refuse(struct dfile *f, int code, const char *text);
int file_refuse_left(struct dfile *f); /* … that the member has left its cluster */
int file_refuse_interrupted_commit(struct dfile *f); /* … of a commit that has sent nothing */

/* Read page bytes as the file's transaction or snapshot sees them. Returns a SQLite code. */
int file_read_page(struct dfile *f, uint32_t pgno, uint32_t offset, uint32_t n, void *buf);

/* The same for SQLite, which gets no uncommitted page that a query could show (speculation.h). `first_page`: the bytes
 * belong to SQLite's page 1. */
int file_read_guarded(struct dfile *f, uint32_t pgno, uint32_t offset, uint32_t n, void *buf, bool first_page);

/* Read the first n bytes of a page as the write transaction found it. Returns a SQLite code. */
int file_read_original(struct dfile *f, uint32_t pgno, uint32_t n, void *buf);

/* Read bytes as app.db has them. For store_read, with the file as `ctx`. */
int file_read_base(void *ctx, void *buf, uint32_t n, uint64_t offset);

/* Room for one page, which would be too large for the stack. The file keeps it. A read of a part of a page overwrites it.
 * NULL: out of memory. */
uint8_t *file_spare_page(struct dfile *f);

/* Write into the file's transaction. Returns a SQLite code. */
int file_write(struct dfile *f, const void *in, int n, sqlite3_int64 offset);

/* The commit point. Returns a SQLite code. */
int file_commit(struct dfile *f);

/* After that has failed: lets the transaction stay open, for SQLITE_BUSY. It reads no more pages, and each commit of it fails again.
 * False: SQLite could not repeat this commit. */
bool file_keep_failed_commit(struct dfile *f);

/* Do the pages written so far make a commit, and not a rollback? */
bool file_has_commit(struct dfile *f);

/* Answer a PRAGMA. Returns SQLITE_OK (answered), SQLITE_NOTFOUND (not ours), or an error with *arg[0] set. */
int file_pragma(struct dfile *f, char **arg);

/* 0 or 1 for SQLite's usual spellings of a boolean, -1 for anything else. */
int file_pragma_boolean(const char *text);

/* dust's code as one of SQLite's; remembers and logs the error. `committing`: a plain SQLITE_BUSY would keep the
 * transaction open, so it becomes SQLITE_BUSY_SNAPSHOT. */
int file_fail(struct dfile *f, const struct err *e, bool committing);
int sqlite_code(int code);

#endif
