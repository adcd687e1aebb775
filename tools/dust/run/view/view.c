/* A view's life, and which mode handles each of the program's calls. See view.h. */
#include "tools/dust/run/view/view.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "tools/dust/common/unnamed_file.h"
#include "tools/dust/run/view/view_impl.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/plain_notes.h"
#include "vfs/util/clock.h"
#include "vfs/util/thread.h"

#define TICK_MS 40U
#define GATHER_MS 2 /* after a commit, so that a busy cluster's commits are shown many at a time */
#define KEEP_LEASE_MS 1000U
#define JOURNAL_END_BYTES 28U /* a journal that is kept ends with a header of so many zeros */

/* ---- following the member ---- */

struct follow_state {
    uint64_t index, kept_lease_ms;
    bool has_advanced;  /* the last wait has changed `index` */
    bool was_held_back; /* the view was behind, but had to keep quiet */
};

/* Sleeps until the member has applied another entry, or a tick has passed. */
static void await_commits(struct view *v, struct follow_state *f)
{
    unsigned wait_ms = f->was_held_back ? GATHER_MS : TICK_MS;
    uint64_t before = f->index;
    struct err e;
    int rv = member_api->wait(v->watcher.f, &f->index, wait_ms, &e);

    f->has_advanced = f->index != before;
    if (member_api->has_left(v->watcher.f)) { /* its index stays behind the member's, so the wait ends at once */
        poll(NULL, 0, TICK_MS);
    } else if (rv != DUST_OK) {
        poll(NULL, 0, (int)wait_ms);
    } else if (f->has_advanced) {
        poll(NULL, 0, GATHER_MS);
    }
}

/* Keeps the member's read lease alive while the program has the database open, because its reads are trapped only without one. In WAL
 * mode, others' commits do not end it either. The caller holds the mutex. */
static void keep_lease_if_due(struct view *v, struct follow_state *f)
{
    bool takes_lease = v->reads.level != CONSISTENCY_STALE && v->reads.level != CONSISTENCY_LINEARIZABLE;
    bool is_due = clock_ms() - f->kept_lease_ms >= KEEP_LEASE_MS || (f->has_advanced && v->form.is_wal);

    if (takes_lease && is_due && view_is_lent(v)) {
        (void)member_api->use_lease(v->shown);
        f->kept_lease_ms = clock_ms();
    }
}

static bool is_quiet(const struct view *v)
{
    return clock_ms() < v->quiet_until_ms;
}

/* Shows the newest version, unless the program is about to get a lock. When no commits arrive, it also tidies the WAL.
 * The caller holds the mutex. */
static void refresh_unless_quiet(struct view *v, const struct follow_state *f)
{
    bool is_refreshed;

    if (is_quiet(v)) {
        view_settle(v);
        return;
    }
    is_refreshed = view_refresh(v);
    if (is_refreshed && v->form.is_wal && !f->has_advanced) {
        wal_tidy(v);
    }
    if (is_refreshed && v->form.is_wal) {
        wal_erase_if_due(v);
    }
}

/* The view's own thread: it shows the commits of others, and does what is due on a timer, until the view is closed. */
static void *follow(void *arg)
{
    struct view *v = arg;
    struct follow_state f = {.index = 0};

    while (!v->is_closing) {
        await_commits(v, &f);
        lockers_sweep(&v->lockers, NULL);
        pthread_mutex_lock(&v->mutex);
        view_tick_transaction(v);
        keep_lease_if_due(v, &f);
        f.was_held_back = is_quiet(v) && !member_api->is_newest(v->shown);
        refresh_unless_quiet(v, &f);
        view_tick_stuck(v);
        view_unlock(v);
    }
    return NULL;
}

/* ---- life ---- */

/* Opens the view's files of the member, and pins the first version to show. */
static int open_member(struct view *v, uint64_t token, struct err *e)
{
    int rv = member_file_open(&v->watcher, v->path, e);

    for (int i = 0; i < VIEW_PINS && rv == DUST_OK; i++) {
        rv = member_file_open(&v->pins[i], v->path, e);
        if (rv == DUST_OK) {
            member_api->set_token(v->pins[i].f, token);
        }
    }
    if (rv == DUST_OK) {
        rv = reads_open(v, token, e);
    }
    if (rv == DUST_OK) {
        rv = member_api->pin(v->pins[0].f, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    v->shown = v->pins[0].f;
    member_api->set_shown(v->shown, true);
    return view_measure(v->shown, &v->facts) ? DUST_OK
                                             : err_set(e, DUST_IO, "cannot read the first page of the database");
}

/* Creates and maps the shared memory of status_page.h. Returns 0 or an errno value. */
static int open_status_page(struct view *v)
{
    struct head_page page;
    struct stat real, wal;
    void *map;

    v->status_page_fd = memfd_create("dust-beacon", MFD_CLOEXEC);
    if (v->status_page_fd < 0 || ftruncate(v->status_page_fd, sizeof *v->status_page) != 0 ||
        stat(v->path, &real) != 0 || fstat(v->fds[VIEW_WAL], &wal) != 0) {
        return errno;
    }
    map = mmap(NULL, sizeof *v->status_page, PROT_READ | PROT_WRITE, MAP_SHARED, v->status_page_fd, 0);
    if (map == MAP_FAILED) {
        return errno;
    }
    member_api->locate(v->watcher.f, &page);
    v->status_page = map;
    *v->status_page = (struct status_page){.epoch = 1,
        .newest_at = page.newest_at,
        .ended_at = page.ended_at,
        .lease_at = v->reads.level != CONSISTENCY_STALE ? page.lease_at : 0,
        .device = real.st_dev,
        .inode = real.st_ino,
        .wal_inode = wal.st_ino};
    return 0;
}

/* Creates the program's four private files, and the status page. All but the index may be as large as the database, so
 * they are on the member's disk. */
static int open_files(struct view *v)
{
    int error;

    v->is_mode_noted = plain_notes_is_rollback_mode(v->path);
    v->form.is_wal = v->facts.size != 0 && !v->is_mode_noted;
    error = copy_open(&v->copy, DATA_DIR(v->path), v->shown, v->facts.size, v->form.is_wal);
    if (error == 0) {
        error = wal_index_open(&v->index);
    }
    v->fds[VIEW_DATABASE] = v->copy.fd;
    v->fds[VIEW_INDEX] = v->index.fd;
    if (error == 0 && ((v->fds[VIEW_WAL] = open_unnamed(DATA_DIR(v->path))) < 0 ||
                          (v->fds[VIEW_JOURNAL] = open_unnamed(DATA_DIR(v->path))) < 0)) {
        return errno;
    }
    return error == 0 ? open_status_page(v) : error;
}

static int start(struct view *v, struct err *e)
{
    int error = open_files(v);

    if (error != 0) {
        return err_sys(e, error, "cannot create the program's private files");
    }
    pthread_mutex_lock(&v->mutex);
    wal_reset(v);
    early_lock_init(v);
    view_unlock(v);
    v->has_follower = thread_begin(&v->follower, follow, v) == 0;
    return v->has_follower ? DUST_OK : err_set(e, DUST_NOMEM, "cannot start a thread");
}

/* Creates the view of one database: pins its newest version, creates the private files, and starts the thread that
 * follows the member. */
int view_open(struct view **out, const char *path, uint64_t token, const struct filter *filter, struct err *e)
{
    struct view *v = calloc(1, sizeof *v);
    int rv;

    if (v == NULL || (v->path = strdup(path)) == NULL) {
        free(v);
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    view_count(1);
    v->filter = filter;
    pthread_mutex_init(&v->mutex, NULL);
    cond_init_monotonic(&v->state_changed);
    pthread_mutex_init(&v->reads.asking, NULL);
    lockers_init(&v->lockers, v->fds);
    rv = open_member(v, token, e);
    if (rv == DUST_OK) {
        rv = start(v, e);
    }
    if (rv != DUST_OK) {
        view_close(v);
    }
    *out = rv == DUST_OK ? v : NULL;
    return rv;
}

void view_begin_closing(struct view *v)
{
    v->is_closing = true;
}

static void close_if_open(int fd)
{
    if (fd > 0) {
        close(fd);
    }
}

/* Stops the view's threads, drops any open transaction, and frees everything. It also serves for a view that has failed
 * to open. */
void view_close(struct view *v)
{
    view_begin_closing(v);
    if (v->has_follower) {
        pthread_join(v->follower, NULL);
        view_end(v, false);
    }
    if (v->has_filler) {
        pthread_join(v->filler, NULL);
    }

    /* The program may keep its mapping of the page, which has to say that the view is closed. */
    if (v->status_page != NULL) {
        v->status_page->shown = 0;
        v->status_page->flags = 0;
        munmap(v->status_page, sizeof *v->status_page);
    }
    for (int i = 0; i < VIEW_PINS; i++) {
        member_file_close(&v->pins[i]);
    }
    member_file_close(&v->watcher);
    member_file_close(&v->reads.file);
    lockers_deinit(&v->lockers);
    copy_close(&v->copy);
    wal_index_close(&v->index);
    close_if_open(v->fds[VIEW_WAL]);
    close_if_open(v->fds[VIEW_JOURNAL]);
    close_if_open(v->status_page_fd);
    pthread_mutex_destroy(&v->reads.asking);
    pthread_cond_destroy(&v->state_changed);
    pthread_mutex_destroy(&v->mutex);
    free(v->path);
    free(v);
    view_count(-1);
}

int view_descriptor(const struct view *v, enum view_file file)
{
    return v->fds[file];
}

/* ---- the program's calls ---- */

/* What a lock needs of the view, before it is taken or released. */
static int prepare_lock(struct view *v, const struct caller *c, enum view_file file, const struct flock *lock)
{
    int error = reads_prepare_lock(v, c, file, lock);

    if (error != 0 || (file == VIEW_INDEX && lock_is_on_read_marks(lock))) {
        return error;
    }

    /* The modes look at the locks of others, so those of ended processes have to go first. */
    if (lock->l_type != F_UNLCK) {
        lockers_sweep(&v->lockers, c);
    }
    if (v->form.is_wal) {
        return wal_mode_lock(v, c, file, lock);
    }
    return file == VIEW_DATABASE ? rollback_mode_lock(v, c, lock) : 0;
}

int view_lock(struct view *v, const struct caller *c, enum view_file file, const struct flock *lock)
{
    int error;

    if (file == VIEW_INDEX && lock_is_on_read_marks(lock) && lock->l_type != F_RDLCK) {
        return lockers_set(&v->lockers, c, file, *lock);
    }

    /* The lock is taken under the mutex, so that the view's own thread is not in its way. */
    pthread_mutex_lock(&v->mutex);
    error = prepare_lock(v, c, file, lock);
    if (error == 0) {
        error = lockers_set(&v->lockers, c, file, *lock);
    }
    view_unlock(v);
    return error;
}

int view_test_lock(struct view *v, const struct caller *c, enum view_file file, struct flock *lock)
{
    return lockers_test(&v->lockers, c, file, lock);
}

bool view_knows_locker(struct view *v, const struct caller *c)
{
    return lockers_has_locked(&v->lockers, c);
}

uint64_t view_device_offset(struct view *v, const struct caller *c)
{
    return lockers_device_offset(&v->lockers, c);
}

void view_forget_descriptor(struct view *v, const struct caller *c)
{
    lockers_forget(&v->lockers, c);
}

/* The writer's thread may have ended. */
static bool may_share_process(const struct caller *writer, const struct caller *c)
{
    pid_t process = caller_process(writer);

    return process == 0 || process == caller_process(c);
}

/* Decides whether the caller's open or deletion of a journal can belong to a transaction in this view. A transaction
 * has one descriptor of its journal, and closes that before it deletes the file. */
bool view_expects_journal_call(struct view *v, const struct caller *c, bool is_deletion)
{
    bool is_expected;

    if (view_count_open(v, c, VIEW_JOURNAL, 1) != 0) {
        return false;
    }
    pthread_mutex_lock(&v->mutex);
    if (v->state == VIEW_WRITING) {
        struct caller writer = *c;

        writer.thread = v->txn.thread;
        is_expected = rollback_mode_is_writing(v, c) || may_share_process(&writer, c);
    } else {
        is_expected = view_is_locked_exclusively(v);
    }
    is_expected = is_expected && (v->has_journal || !is_deletion);
    view_unlock(v);
    return is_expected;
}

bool view_is_last_writer(struct view *v, const struct caller *c)
{
    bool is_last;

    pthread_mutex_lock(&v->mutex);
    is_last = v->state == VIEW_IDLE && v->txn.has_written && v->txn.thread == c->thread;
    view_unlock(v);
    return is_last;
}

/* Handles the deletion, truncation or zeroing of the journal, which may commit. The transaction may be committed by
 * now, so a full or failing disk must not fail this call. SQLite never takes what is left for a hot journal (test_lock
 * in file_calls.c). */
static int end_journal(struct view *v, const struct caller *c)
{
    int error;

    rollback_mode_forget_journal(v);
    error = v->form.is_wal ? 0 : rollback_mode_finish(v, c);
    if (error == 0) {
        (void)!ftruncate(v->fds[VIEW_JOURNAL], 0);
    }
    return error;
}

static int write_journal(struct view *v, const struct caller *c, const uint8_t *bytes, size_t n, uint64_t offset)
{
    int error;

    if (offset == 0 && n == JOURNAL_END_BYTES && bytes[0] == 0) {
        return end_journal(v, c);
    }
    v->has_journal = true;
    error = write_whole(v->fds[VIEW_JOURNAL], bytes, n, offset);
    if (error == 0) {
        rollback_mode_note_journal(v, n, offset);
    }
    return error;
}

/* Returns whether this call repeats one whose answer is kept. Any other call of a writer shows that the answer has
 * arrived. */
static bool is_answered(struct view *v, const struct caller *c)
{
    if (view_is_repeated(v, c)) {
        return true;
    }
    v->answered.call.thread = 0;
    return false;
}

/* SQLite allocates space by writing single zeros beyond the end of the database, which change nothing that it can read. */
static int allocate(struct view *v, const uint8_t *bytes, size_t n, uint64_t offset)
{
    uint8_t present = 0;
    size_t got = n;
    int error = copy_read(&v->copy, &present, &got, offset);

    return error != 0 || memcmp(bytes, &present, n) == 0 ? error : view_refuse_stray_write(v);
}

/* With journal_mode=PERSIST, SQLite clears the journal after the commit. Only the program reads that file. */
static bool may_follow_commit(const struct view *v, enum view_file file)
{
    return v->state == VIEW_COMMITTED || (v->state == VIEW_IDLE && file == VIEW_JOURNAL);
}

/* Passes a write of the program's to the code for its file and for the journal mode. */
int view_write(
    struct view *v, const struct caller *c, enum view_file file, const uint8_t *bytes, size_t n, uint64_t offset)
{
    int error = EIO;

    if (offset > (uint64_t)INT64_MAX - n) {
        return EINVAL;
    }
    pthread_mutex_lock(&v->mutex);
    if (v->state == VIEW_WRITING) {
        /* The member must not take a writer that is still writing for an idle one. */
        member_api->note_work(v->writer);
        v->txn.worked_ms = clock_ms();
    }

    /* The kernel may repeat a call that has been answered (server.h), which must not take effect twice. */
    if (is_answered(v, c)) {
        error = v->answered.error;
    } else if (v->is_cut_off && !may_follow_commit(v, file)) {
        error = view_refuse_cut_off(v);
    } else if (file == VIEW_JOURNAL) {
        error = write_journal(v, c, bytes, n, offset);
    } else if (file == VIEW_DATABASE && n <= 1) {
        error = allocate(v, bytes, n, offset);
    } else if (v->form.is_wal) {
        error = wal_mode_write(v, c, file, bytes, n, offset);
    } else if (file == VIEW_DATABASE) {
        error = rollback_mode_write(v, c, bytes, n, offset);
    }
    view_unlock(v);
    return error;
}

/* Passes a truncation of the program's to the code for its file and for the journal mode. Emptying the journal may
 * commit. */
int view_truncate(struct view *v, const struct caller *c, enum view_file file, uint64_t size)
{
    int error = 0;

    pthread_mutex_lock(&v->mutex);
    if (is_answered(v, c)) {
        error = v->answered.error;
    } else if (file == VIEW_JOURNAL && size == 0) {
        error = end_journal(v, c);
    } else if (file == VIEW_JOURNAL) { /* SQLite also cuts it off behind the name of a super-journal */
        error = ftruncate(v->fds[VIEW_JOURNAL], (off_t)size) != 0 ? errno : 0;
    } else if (v->form.is_wal) {
        error = wal_mode_truncate(v, file, size);
    } else if (file == VIEW_DATABASE) {
        error = rollback_mode_truncate(v, size);
    }
    view_unlock(v);
    return error;
}

int view_sync(struct view *v, const struct caller *c, enum view_file file)
{
    int error = 0;

    pthread_mutex_lock(&v->mutex);
    if (view_is_repeated(v, c)) {
        error = v->answered.error;
    } else if (file == VIEW_DATABASE && !v->form.is_wal && v->txn.has_written && (int)c->args[0] == v->txn.fd &&
               !v->super_journal.is_named) {
        /* With a rollback journal, this flush ends the transaction. The private files themselves are never flushed. */
        error = rollback_mode_finish(v, c);
    }
    view_unlock(v);
    return error;
}

int view_remove(struct view *v, const struct caller *c, enum view_file file)
{
    return file == VIEW_JOURNAL ? view_truncate(v, c, file, 0) : 0;
}
