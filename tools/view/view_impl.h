/* view_impl - what the files of the view share. Not for others. Every function needs the view's mutex, unless it says
 * otherwise. */
#ifndef DUST_TOOLS_VIEW_VIEW_IMPL_H
#define DUST_TOOLS_VIEW_VIEW_IMPL_H

#include <pthread.h>
#include <stdatomic.h>

#include "tools/common/member_file.h"
#include "tools/view/view.h"
#include "tools/view/wal_index.h"
#include "vfs/format/mark.h"

#define VIEW_PINS 4 /* the base, the version that is shown, the writer's, and the next one to show */
#define PAGE_SIZE_MAX 65536U

/* SQLite's locks on the database file. */
#define LOCK_BYTE_PENDING 0x40000000
#define LOCK_BYTE_RESERVED (LOCK_BYTE_PENDING + 1)
#define LOCK_BYTE_SHARED (LOCK_BYTE_PENDING + 2)
#define LOCK_BYTES_SHARED 510

/* Fields of the database header. */
enum { AT_WRITE_VERSION = 18, AT_READ_VERSION = 19, AT_COUNTER = 24, AT_PAGES = 28, AT_VALID_FOR = 92 };

enum view_state { VIEW_IDLE, VIEW_ACQUIRING, VIEW_WRITING, VIEW_COMMITTING, VIEW_COMMITTED, VIEW_FAILED, VIEW_KEPT };

/* What is known of the program's transaction. */
struct view_transaction {
    uint64_t granted_ms;
    uint32_t parent_counter; /* the member's change counter */
    bool was_kept, has_written;
    bool has_lapsed;                     /* the grant was given up before the program was seen to hold its lock */
    uint32_t commit_frame, commit_pages; /* WAL mode: from the header of the commit frame */
    uint8_t header[HEADER_SIZE];         /* rollback mode: as the program wrote it last, */
    bool has_header, has_journal;
    uint64_t size, last_offset; /* and the file's size, and the place of the last write */
};

struct view {
    char *path;
    int fds[VIEW_FILES];
    struct wal_index index;
    struct member_file pins[VIEW_PINS], watcher;
    pthread_t follower;
    bool has_follower;
    atomic_bool is_closing;
    atomic_uint reads;

    pthread_mutex_t mutex;
    enum view_state state;
    struct view_transaction txn;
    struct dfile *writer; /* NULL in IDLE */
    struct dfile *shown;  /* the base with the WAL on top of it; it may be the same file as `base` */
    uint32_t page_size;   /* of the WAL's frames */
    uint64_t refused_ms;  /* when the write lock was last not to be had */
    uint64_t behind_ms;   /* when another member's commit was last shown */
    uint64_t kept_until_ms, frozen_until_ms;
    pid_t catching_up; /* the thread for which the view has just moved, and which will try again */
    uint8_t page[PAGE_SIZE_MAX];
    char reported[ERR_TEXT_MAX];

    pthread_mutex_t base_mutex; /* taken after `mutex`. Reading these needs one of the two, and changing them both */
    struct dfile *base;         /* using it needs base_mutex */
    uint64_t base_size;
    bool is_wal;
    uint32_t counter_offset; /* the program's change counter is ahead by this much, because it has changed the mode */
};

/* ---- versions.c ---- */

/* Prints the text, unless it is the same as last time. Returns `error`. */
int view_complain(struct view *v, int error, const char *text);

/* Pins the newest version in a spare file. NULL: it is not to be had now. */
struct dfile *view_pin_newest(struct view *v);

/* Lets go of the file's version, unless it is the base or is shown. */
void view_release(struct view *v, struct dfile *f);

/* The size of the database in a file, and its page size. 0: it cannot be read. */
uint64_t view_measure(struct dfile *f, uint32_t *page_size);

/* Make `f` the version that is shown, or the base. The latter needs base_mutex too. */
void view_set_shown(struct view *v, struct dfile *f);
void view_set_base(struct view *v, struct dfile *f, uint64_t size);

/* Gives the program's header in place of the member's. `bytes` are n bytes of the file from `offset` on. */
void view_show_header(const struct view *v, uint8_t *bytes, size_t n, uint64_t offset);

/* Every change of `state` goes through this. */
void view_set_state(struct view *v, enum view_state to);

/* From IDLE or KEPT to WRITING. It may release the mutex while it waits. */
int view_begin(struct view *v);

/* Is the version that is shown the parent of the open transaction? */
bool view_shows_parent(struct view *v);

/* For a write of a program that holds its lock, although the grant has lapsed. To WRITING again, or to FAILED if another
 * transaction has committed. It may release the mutex while it waits. */
int view_resume(struct view *v);

/* From COMMITTING to COMMITTED or FAILED, with this size in SQLite's pages. It releases the mutex meanwhile. */
int view_commit(struct view *v, uint32_t n_pages);

/* To FAILED, with this reason. */
int view_fail(struct view *v, const struct err *e);

/* To IDLE, or to KEPT for a moment. */
void view_end(struct view *v, bool is_kept);

/* Has a transaction been open for so long that the program must have got its lock from the kernel? */
bool view_grant_is_old(const struct view *v);

int view_refuse_exclusive_mode(struct view *v);

/* Writes all of it, or returns an errno value. No mutex is needed. */
int write_whole(int fd, const uint8_t *bytes, size_t n, uint64_t offset);

/* ---- wal_mode.c ---- */

/* Begins WAL mode on the base. No program may be using the WAL. */
void wal_mode_start(struct view *v);

/* Shows the newest version, if the view may move now. Returns whether it is shown. */
bool wal_mode_catch_up(struct view *v);

void wal_mode_tick(struct view *v, bool is_quiet);
int wal_mode_lock_index(struct view *v, const struct flock *lock);
int wal_mode_lock_database(struct view *v, const struct flock *lock);
int wal_mode_write(struct view *v, const uint8_t *bytes, size_t n, uint64_t offset);

/* ---- rollback_mode.c ---- */

void rollback_mode_tick(struct view *v);
int rollback_mode_lock(struct view *v, const struct flock *lock);

/* A write to the database file, in either mode. */
int rollback_mode_write(struct view *v, const uint8_t *bytes, size_t n, uint64_t offset);

/* Drops the open transaction, if there is one, and says so if the program may take it for committed. */
void rollback_mode_abandon(struct view *v);

/* The program has done something that ends a transaction. Commits it, if it is complete and was not rolled back. */
int rollback_mode_finish(struct view *v);

#endif
