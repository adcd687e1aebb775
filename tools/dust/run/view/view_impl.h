/* view_impl - what the files of the view share. Not for others. Every function needs the view's mutex, unless it says
 * otherwise. */
#ifndef DUST_TOOLS_VIEW_VIEW_IMPL_H
#define DUST_TOOLS_VIEW_VIEW_IMPL_H

#include <pthread.h>
#include <stdatomic.h>

#include "tools/dust/common/member_file.h"
#include "tools/dust/run/view/copy.h"
#include "tools/dust/run/view/lockers.h"
#include "tools/dust/run/view/pager_probe.h"
#include "tools/dust/run/view/status_page.h"
#include "tools/dust/run/view/view.h"
#include "tools/dust/run/view/wal_index.h"
#include "vfs/util/clock.h"

#define GRANT_MS 50U /* for the kernel to give a lock that the view has let through */
#define VIEW_PINS 3  /* the version that is shown, the writer's, and the next one to show */

/* In the first four, the program has no transaction that the view knows of. */
enum view_state {
    VIEW_IDLE,
    VIEW_QUEUED,
    VIEW_KEPT,
    VIEW_ACQUIRING,
    VIEW_WRITING,
    VIEW_COMMITTING,
    VIEW_COMMITTED,
    VIEW_FAILED,
    VIEW_STATES
};

/* What a version's header says. A new database has the size 0. */
struct version_facts {
    uint64_t size;
    uint32_t page_size;
    uint32_t counter; /* every version that changes data has a new one */
};

/* What is known of the program's transaction. */
struct view_transaction {
    uint64_t granted_ms;
    uint64_t worked_ms; /* of its last trapped write */
    struct caller granted_to;
    uint32_t parent_counter;
    pid_t thread; /* that made the last call for it, */
    int fd;       /* and its descriptor */
    bool was_kept, was_resumed, has_written;
    bool may_split;                  /* it may commit apart from other databases of the transaction */
    uint64_t read_calls, counted_ms; /* of that thread, when they were last counted */

    /* Rollback mode. */
    pid_t process;                /* once it has written */
    uint8_t header[HEADER_BYTES]; /* as the program wrote it last */
    bool has_header;
    bool cannot_roll_back; /* journal_mode=OFF */
};

/* The thread that has asked for SQLite's checkpoint lock. */
struct checkpointer {
    pid_t thread; /* 0: nobody */
    int fd;
    uint64_t since_ms;
};

/* A call that must not be carried out twice. It is kept until the writer makes another, or has lost its lock. Equal arguments
 * do not mean equal bytes, so only the failure of a write may be kept. */
struct answered_call {
    struct caller call; /* its thread is 0 if there is none */
    int error;
};

/* The one that the program's journal names (attached.c). */
struct super_journal {
    atomic_bool is_named;
    bool is_unchanged; /* this part only leaves WAL mode, and so has begun no transaction */
    char name[NAME_MAX + 1];
    uint64_t magic_at; /* the offset of the journal's last field */
};

/* What has kept the program from the newest version (stuck.c). All zeros once that is shown. */
struct stuck {
    uint64_t held_back_ms; /* since when a lock that the program keeps is in the way */
    pid_t stale_writer;    /* a process that was refused the write lock for its old version, and has not unlocked */
    bool is_logged;
    uint64_t write_locked_ms; /* since when the program's write lock on the WAL is in the way */
    bool is_write_lock_logged;
    uint64_t first_refused_ms, last_refused_ms; /* the program's calls while the view is cut off */
};

struct early_lock {
    unsigned reads_left;
    uint64_t until_ms; /* 0 while the database is empty */
    pid_t holder;      /* the process for whose read the view is KEPT, or 0 */
};

#define RESTARTS_MAX 16U
#define RESTART_MS 10U /* for SQLite to begin a read again */

/* A thread for which the view has just moved, so that SQLite begins its read again. */
struct restart {
    pid_t thread; /* 0: none */
    uint64_t since_ms;
};

static inline bool restart_is_due(const struct restart *r)
{
    return r->thread != 0 && clock_ms() - r->since_ms < RESTART_MS;
}

/* See reads.c. */
struct reads {
    enum consistency level;

    pthread_mutex_t asking; /* over the fields below. The readers that wait for it share the next confirmation */
    struct member_file file;
    _Atomic uint64_t n_asked;
    int result; /* of the last one */
    struct err why;
    uint32_t counter;
    uint64_t answered_ms;

    /* Under the view's mutex. */
    uint64_t stuck_ms; /* when the view last failed to move */
    bool is_refusing;
    struct restart restarts[RESTARTS_MAX];
};

struct view {
    char *path;
    const struct filter *filter;
    int fds[VIEW_FILES];
    struct copy copy;
    struct wal_index index;
    struct lockers lockers;
    struct reads reads;
    struct status_page *status_page;
    int status_page_fd;
    struct member_file pins[VIEW_PINS], watcher;
    pthread_t follower, filler;
    bool has_follower;
    atomic_bool has_filler, is_closing;
    atomic_uint trapped_reads;
    _Atomic uint64_t eager_until_ms; /* until then, an open waits for the copy */

    pthread_mutex_t mutex; /* taken before the copy's */
    enum view_state state;
    pthread_cond_t state_changed;
    struct view_transaction txn;
    struct answered_call answered;
    struct dfile *writer; /* NULL in IDLE */
    struct dfile *shown;  /* the database file with the WAL on top of it */
    struct version_facts facts;
    struct header_form form;
    uint64_t refusal_probed_ms; /* see view_note_refused_writer */
    uint64_t refused_ms;        /* when the write lock was last refused; 0 once it has been granted again */
    bool has_ping_failed;       /* used only in ACQUIRING, without the mutex */
    uint64_t behind_ms;         /* when another's commit was last shown */
    uint64_t kept_until_ms;     /* in QUEUED and KEPT */
    uint64_t
        quiet_until_ms; /* the view's own thread takes no lock, because the kernel is about to give the program one */
    uint64_t queued_ms;
    struct err refusal;     /* why the view is QUEUED */
    atomic_bool is_cut_off; /* it cannot follow the member, so the program must not read */
    char reported[ERR_TEXT_MAX];

    /* stuck.c */
    struct stuck stuck;
    _Atomic enum stuck_cause stuck_cause;
    atomic_bool expects_replacement; /* until the next change is shown */
    bool is_retired;

    /* WAL mode. */
    struct checkpointer checkpointer;
    uint32_t commit_frame, commit_pages; /* from the header of a commit frame; 0: the last header was another */
    uint32_t commit_pgno;
    enum frame_order frame_order;
    bool has_pager; /* with FRAME_PAGE_FIRST: the writer's has been found */
    struct pager pager;
    bool is_exclusive; /* the program has written without the index, so that this counts instead: */
    uint32_t exclusive_frames;
    uint32_t erased_schema; /* the schema's number when wal_erase_if_due last emptied the WAL */
    uint64_t erasure_checked_ms;
    uint8_t frame[WAL_FRAME_HEADER_BYTES + PAGE_SIZE_MAX];

    /* Rollback mode. */
    bool is_mode_noted;    /* in the data directory */
    bool has_journal;      /* the program is writing a journal file */
    bool has_unused_grant; /* one was given up since the last commit */
    bool is_undoing;       /* a transaction has failed, and SQLite may put the old pages back */
    struct super_journal super_journal;
    struct early_lock early;
};

/* ---- versions.c ---- */

/* Prints the text, unless it is the same as last time. Returns `error`. */
int view_complain(struct view *v, int error, const char *text);

/* Updates the status page, and releases the mutex. */
void view_unlock(struct view *v);

/* A file that holds no version. */
struct dfile *view_spare_file(const struct view *v);

/* Lets go of the file's version, unless it is in use. */
void view_release(struct view *v, struct dfile *f);

bool view_measure(struct dfile *f, struct version_facts *out);

/* All that differs must have been marked in the copy. */
void view_set_shown(struct view *v, struct dfile *f, struct version_facts facts);

void view_set_form(struct view *v, struct header_form form);

/* Shows the newest version, if SQLite's locks allow that. Returns whether it is shown. In WRITING it needs `is_granting`: the
 * program does not have its lock yet. */
bool view_move(struct view *v, bool is_granting);

/* As wal_mode_settle, in either mode. The second also moves, and returns whether the newest version is shown. */
bool view_settle(struct view *v);
bool view_refresh(struct view *v);

/* Does the program hold SQLite's EXCLUSIVE lock? */
bool view_is_locked_exclusively(const struct view *v);

/* The kernel is about to give the program a lock that the view's own would be in the way of. */
void view_keep_quiet(struct view *v);

/* ---- stuck.c ---- */

/* Makes the program's next reads fail, for this reason. */
void view_cut_off(struct view *v, const char *why);

/* The program has used a view that is cut off. Returns EIO. */
int view_refuse_cut_off(struct view *v);

/* A newer version could not be shown. */
void view_note_held_back(struct view *v);

/* With a rollback journal: the caller cannot write until it has released all its locks; and it does so. */
void view_note_stale_writer(struct view *v, const struct caller *c);
void view_note_unlock(struct view *v, const struct caller *c);

/* Updates `stuck_cause`. */
void view_tick_stuck(struct view *v);

/* ---- early_lock.c ---- */

void early_lock_init(struct view *v);
bool early_lock_is_due(struct view *v);

/* For a reader's first lock, where it may release the mutex, and for its last unlock. */
void early_lock_take(struct view *v, const struct caller *c);
void early_lock_release(struct view *v, const struct caller *c);

/* ---- transactions.c ---- */

/* Every change of `state` goes through this. */
void view_set_state(struct view *v, enum view_state to);

/* For a call that takes SQLite's write lock: to WRITING. It may release the mutex while it waits. */
int view_begin(struct view *v, const struct caller *c);

/* The caller does not get to write. That is counted if its transaction has read, and so fails (vfs/paths/refusals.h). */
void view_note_refused_writer(struct view *v, const struct caller *c);

/* The same for a write without a grant. It fails, in IDLE, if another transaction has committed. */
int view_resume(struct view *v, const struct caller *c);

/* From IDLE or QUEUED to KEPT, if the write lock comes within a moment. It releases the mutex. Returns one of dust's codes. */
int view_try_to_keep(struct view *v);

/* From COMMITTING to COMMITTED or FAILED, with this size in SQLite's pages. It releases the mutex meanwhile. */
int view_commit(struct view *v, uint32_t n_pages);

/* To FAILED, with this reason. */
int view_fail(struct view *v, const struct err *e);

/* To IDLE, or to KEPT for a moment. */
void view_end(struct view *v, bool is_kept);

/* Has a transaction been open for so long that the program must have got its lock from the kernel? */
bool view_grant_is_old(const struct view *v);

/* Gives up a place or a lock that the program has not come back for, and tells the member of a writer's work. */
void view_tick_transaction(struct view *v);

int view_refuse_unlocked_write(struct view *v);
int view_refuse_stray_write(struct view *v);

/* Takes the result of a check in written.h. Returns 0 for NULL. */
int view_refuse_if(struct view *v, const char *reason);

/* Is the caller asking again for the write lock that it has just been granted? That renews the grant. */
bool view_renew_grant(struct view *v, const struct caller *c);

/* Keeps the answer for a repetition of this call. Returns `error`. */
int view_keep_answer(struct view *v, const struct caller *c, int error);
bool view_is_repeated(const struct view *v, const struct caller *c);

/* The caller is writing this page. Fails if its transaction has changed another replicated database too. */
int view_check_attached(struct view *v, const struct caller *c, size_t page_size, uint64_t pgno);

/* The same for a caller whose pager was found earlier. It is NULL if the program's memory is not understood. */
int view_check_pager(struct view *v, const struct pager *pager);
int view_refuse_several(struct view *v);

/* A view is opened or closed. A single one needs no such check. No mutex is needed. */
void view_count(int change);

/* ---- wal_updates.c ---- */

/* Begins with an empty WAL. The copy is equal to the version that is shown, and no program is using the WAL. */
void wal_reset(struct view *v);

/* Appends what differs, and shows this version. */
bool wal_show(struct view *v, struct dfile *newest, struct version_facts facts);

/* Returns whether the copy is equal to the version that is shown. */
bool wal_checkpoint(struct view *v);
void wal_checkpoint_if_due(struct view *v);

/* While nothing is being committed: makes a checkpoint, and shortens a long WAL. */
void wal_tidy(struct view *v);

/* Empties the WAL after a VACUUM, as soon as the program's readers allow. */
void wal_erase_if_due(struct view *v);

/* ---- wal_mode.c ---- */

/* Notices a writer that has died, and an EXCLUSIVE lock that has ended. False: the files cannot be used now. */
bool wal_mode_settle(struct view *v);

/* In the state COMMITTED: has the writer put its commit into the index? */
bool wal_mode_has_indexed(struct view *v);

/* Does the caller hold SQLite's checkpoint lock? */
bool wal_mode_is_checkpointer(const struct view *v, const struct caller *c);

int wal_mode_lock(struct view *v, const struct caller *c, enum view_file file, const struct flock *lock);
int wal_mode_write(
    struct view *v, const struct caller *c, enum view_file file, const uint8_t *bytes, size_t n, uint64_t offset);
int wal_mode_truncate(struct view *v, enum view_file file, uint64_t size);

/* ---- rollback_mode.c ---- */

/* Before the first write of a transaction that leaves WAL mode. `header` is NULL unless that is of the first page. */
int rollback_mode_enter(struct view *v, const uint8_t *header);

/* Writes what differs into the copy, if no connection has a lock on it, and shows this version. */
bool rollback_mode_show(struct view *v, struct dfile *newest, struct version_facts facts);

/* As wal_mode_settle. */
bool rollback_mode_settle(struct view *v);

int rollback_mode_lock(struct view *v, const struct caller *c, const struct flock *lock);
int rollback_mode_write(struct view *v, const struct caller *c, const uint8_t *bytes, size_t n, uint64_t offset);
int rollback_mode_truncate(struct view *v, uint64_t size);

/* The program has flushed the file, or has ended the journal. Commits its transaction, unless that was rolled back. */
int rollback_mode_finish(struct view *v, const struct caller *c);

/* Has the caller's process a transaction open? */
bool rollback_mode_is_writing(const struct view *v, const struct caller *c);

/* Drops the transaction, if there is one. SQLite is about to roll it back. */
void rollback_mode_abort(struct view *v);

/* This range of the journal has been written, which may name a super-journal. */
void rollback_mode_note_journal(struct view *v, size_t n, uint64_t offset);

/* The program's journal has ended, or its writer has gone. */
void rollback_mode_forget_journal(struct view *v);

/* ---- reads.c ---- */

/* Returns one of dust's codes. No mutex is needed. */
int reads_open(struct view *v, uint64_t token, struct err *e);

/* Before any lock or unlock. If it begins a read, this waits until the read may begin, with the mutex released. */
int reads_prepare_lock(struct view *v, const struct caller *c, enum view_file file, const struct flock *lock);

#endif
