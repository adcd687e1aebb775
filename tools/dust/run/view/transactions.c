/* The program's transactions in the cluster. Both modes use these.
 *
 * A call for the write lock waits long only for another member. Otherwise it fails soon, the program waits in its busy handler, and its
 * place in the queue is kept meanwhile. That handler counts only its own sleep, so the tries after the first are short. */
#include <assert.h>
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/dust/common/identity.h"
#include "tools/dust/common/processes.h"
#include "tools/dust/run/view/pager_probe.h"
#include "tools/dust/run/view/view_impl.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/refusals.h"
#include "vfs/util/bytes.h"
#include "vfs/util/clock.h"

#define FIRST_WAIT_MS 5000U /* it outlasts an election */
#define LOCAL_WAIT_MS 100U  /* it outlasts a hand-over of the write lease */
#define SLICE_MS 20U
#define PING_MS 1000U
#define PINGS 2 /* one for a new connection to the host process, and one for the request */
#define RETRY_SLICE_MS 1U
#define RETRY_WITHIN_MS 500U
#define QUEUED_MS 150U      /* SQLite's own handler sleeps 100 ms at most */
#define QUIET_WAIT_MS 2000U /* a shorter wait is logged only if the program gives up */
#define KEPT_MS 30U
#define GRANT_MAX_MS 2000U
#define PROBE_MS 20U /* between two looks at a caller that may have been refused */
#define COUNT_MS 500U
#define READS_PER_SIGN 256U

#ifndef NDEBUG
static const bool transitions[VIEW_STATES][VIEW_STATES] = {
    [VIEW_IDLE] = {[VIEW_ACQUIRING] = true, [VIEW_IDLE] = true},
    [VIEW_QUEUED] = {[VIEW_ACQUIRING] = true, [VIEW_IDLE] = true},
    [VIEW_KEPT] = {[VIEW_WRITING] = true, [VIEW_IDLE] = true},
    [VIEW_ACQUIRING] = {[VIEW_WRITING] = true, [VIEW_QUEUED] = true, [VIEW_KEPT] = true, [VIEW_IDLE] = true},
    [VIEW_WRITING] = {[VIEW_COMMITTING] = true, [VIEW_FAILED] = true, [VIEW_KEPT] = true, [VIEW_IDLE] = true},
    [VIEW_COMMITTING] = {[VIEW_COMMITTED] = true, [VIEW_FAILED] = true},
    [VIEW_COMMITTED] = {[VIEW_IDLE] = true},
    [VIEW_FAILED] = {[VIEW_IDLE] = true},
};
#endif

void view_set_state(struct view *v, enum view_state to)
{
    assert(transitions[v->state][to]);
    assert(to == VIEW_IDLE ? v->writer == NULL : v->writer != NULL && v->writer != v->shown);
    assert(to != VIEW_KEPT || (!v->txn.has_written && !v->txn.was_kept));
    v->state = to;
    pthread_cond_broadcast(&v->state_changed);
    v->early.holder = 0;
}

int view_refuse_unlocked_write(struct view *v)
{
    return view_complain(v, EIO,
        "a write was refused, because the program does not hold SQLite's write lock. Open the database without "
        "nolock=1, and with SQLite's usual VFS");
}

int view_refuse_stray_write(struct view *v)
{
    return view_complain(v, EIO,
        "a write was refused, because it is no part of one of SQLite's transactions. Change the database with SQL");
}

int view_refuse_if(struct view *v, const char *reason)
{
    return reason != NULL ? view_complain(v, EIO, reason) : 0;
}

int view_refuse_several(struct view *v)
{
    refusals_note(REFUSAL_ATTACHED, v->path);
    return view_complain(
        v, EIO, "a write was refused, because its transaction has changed an attached database too. " ATTACHED_REMEDY);
}

static atomic_int n_views;
static atomic_bool splits_commits;

void view_set_split_commits(bool is_on)
{
    splits_commits = is_on;
}

void view_count(int change)
{
    n_views += change;
}

static bool must_check_attached(void)
{
    return !splits_commits && n_views != 1;
}

int view_check_pager(struct view *v, const struct pager *pager)
{
    struct pager_transaction txn;

    v->txn.may_split = splits_commits;
    if (pager == NULL || !must_check_attached()) {
        return 0;
    }

    /* Only --data keeps a database's journal mode. Without it, WAL mode may be the view's choice, and the program may still rely
     * on an atomic commit. */
    txn = pager_probe_transaction(pager, !data_scope_is_set());

    /* Without a super-journal, SQLite itself commits the databases one by one. */
    v->txn.may_split = txn.n_atomic == 1 || (txn.n_atomic > 1 && txn.is_maintenance);
    return txn.n_atomic > 1 && txn.has_super_journal && !v->txn.may_split ? view_refuse_several(v) : 0;
}

int view_check_attached(struct view *v, const struct caller *c, size_t page_size, uint64_t pgno)
{
    struct pager pager;
    bool is_found = must_check_attached() && pager_probe(&pager, c, page_size, pgno);

    return view_check_pager(v, is_found ? &pager : NULL);
}

/* ---- calls that are repeated ---- */

bool view_renew_grant(struct view *v, const struct caller *c)
{
    if (v->state != VIEW_WRITING || v->txn.has_written || v->txn.thread != c->thread || v->txn.fd != (int)c->args[0]) {
        return false;
    }
    v->txn.granted_ms = clock_ms();
    v->txn.granted_to = *c;
    return true;
}

int view_keep_answer(struct view *v, const struct caller *c, int error)
{
    v->answered = (struct answered_call){*c, error};
    return error;
}

/* Returns how many arguments identify a call that may be repeated. The other registers may change if it is the program
 * that repeats the call, after EINTR. */
static size_t count_arguments(long call)
{
    switch (call) {
    case SYS_pwrite64:
        return 4;
    case SYS_write:
        return 3;
    case SYS_ftruncate:
    case SYS_unlinkat:
        return 2;
    default:
        return 1;
    }
}

bool view_is_repeated(const struct view *v, const struct caller *c)
{
    const struct caller *before = &v->answered.call;

    return c->thread == before->thread && c->call == before->call &&
           memcmp(c->args, before->args, count_arguments(c->call) * sizeof c->args[0]) == 0;
}

/* ---- beginning ---- */

/* Waits in the queue for the member's write lock for one slice of time. A host process that is slow to answer must not
 * be taken for another writer. A retry does not wait for it again. */
static int queue_for_lock(struct view *v, struct dfile *f, uint32_t slice_ms, bool is_retry, struct err *e)
{
    int rv = member_api->queue(f, slice_ms, e);

    if (is_retry && v->has_ping_failed) {
        return rv;
    }
    for (int i = 0; i < PINGS && rv == DUST_BUSY && member_api->holds_lease(f); i++) {
        v->has_ping_failed = !member_api->ping_host(f, PING_MS);
        if (v->has_ping_failed) {
            break;
        }
        rv = member_api->queue(f, RETRY_SLICE_MS, e);
    }
    return rv;
}

/* Waits for the write lock and begins the member's transaction, without the mutex. Returns one of dust's codes. */
static int await_lock(struct view *v, struct dfile *f, const struct caller *c, bool is_retry, struct err *e)
{
    uint32_t slice_ms = is_retry ? RETRY_SLICE_MS : SLICE_MS, limit_ms = is_retry ? SLICE_MS : FIRST_WAIT_MS;

    for (uint64_t began_ms = clock_ms(), elsewhere_ms = began_ms;; slice_ms = SLICE_MS) {
        uint64_t asked_ms = clock_ms();
        int rv = queue_for_lock(v, f, slice_ms, is_retry, e);

        if (rv == DUST_OK) {
            rv = member_api->begin(f, SLICE_MS, e);
        }

        /* While this member has the write lease, the other writer is a local one, as a plain file could have too. That is
         * soon left to the busy handler. */
        elsewhere_ms = member_api->holds_lease(f) ? elsewhere_ms : clock_ms();
        if (rv != DUST_BUSY || clock_ms() - began_ms >= limit_ms ||
            (c != NULL && (clock_ms() - elsewhere_ms >= LOCAL_WAIT_MS || !caller_is_waiting(c)))) {
            return rv;
        }
        poll(NULL, 0, clock_ms() == asked_ms ? 1 : 0);
    }
}

/* Enters ACQUIRING, and waits for the write lock with the mutex released. Returns one of dust's codes. */
static int ask_cluster(struct view *v, const struct caller *c, bool is_retry, struct err *e)
{
    struct dfile *f = v->writer = v->state == VIEW_QUEUED ? v->writer : view_spare_file(v);
    int rv;

    v->queued_ms = v->state == VIEW_QUEUED ? v->queued_ms : clock_ms();
    view_set_state(v, VIEW_ACQUIRING);
    view_unlock(v);
    rv = await_lock(v, f, c, is_retry, e);
    pthread_mutex_lock(&v->mutex);
    assert(v->state == VIEW_ACQUIRING && v->writer == f);
    return rv;
}

static void keep_place(struct view *v, const struct err *refusal)
{
    v->refusal = *refusal;
    v->kept_until_ms = clock_ms() + QUEUED_MS;
    view_set_state(v, VIEW_QUEUED);
}

int view_try_to_keep(struct view *v)
{
    struct err e;
    int rv = ask_cluster(v, NULL, true, &e);

    if (rv == DUST_BUSY) {
        keep_place(v, &e);
        return rv;
    }
    v->txn = (struct view_transaction){0};
    view_end(v, rv == DUST_OK);
    return rv;
}

/* Gets the cluster's write lock, or keeps a place in the queue and returns EAGAIN. `c` is NULL for a write without a
 * grant. */
static int acquire(struct view *v, const struct caller *c)
{
    bool is_retry = c != NULL && clock_ms() - v->refused_ms < RETRY_WITHIN_MS;
    struct err e;
    int rv = ask_cluster(v, c, is_retry, &e);

    if (rv == DUST_OK) {
        v->refused_ms = 0;
        return 0;
    }
    v->refused_ms = clock_ms();

    /* SQLite repeats a refused lock, but not a refused write. */
    if (rv != DUST_BUSY || c == NULL) {
        view_end(v, false);
        return view_complain(v, EIO, e.text);
    }
    keep_place(v, &e);
    return clock_ms() - v->queued_ms >= QUIET_WAIT_MS ? view_complain(v, EAGAIN, e.text) : EAGAIN;
}

/* Enters WRITING, with a lock that was kept or a new one, and notes the version on which the transaction is based. */
static int begin(struct view *v, const struct caller *c, bool was_resumed)
{
    bool was_kept = v->state == VIEW_KEPT;
    uint8_t counter[4];
    struct err e;
    int error = 0;

    if (!was_kept) {
        error = v->state < VIEW_ACQUIRING ? acquire(v, was_resumed ? NULL : c) : EAGAIN;
    }

    if (error != 0) {
        return error;
    }
    if (member_api->read(v->writer, counter, sizeof counter, AT_COUNTER, &e) != DUST_OK) {
        view_end(v, false);
        return view_complain(v, EAGAIN, e.text);
    }
    view_set_state(v, VIEW_WRITING);
    v->txn = (struct view_transaction){.granted_ms = clock_ms(),
        .granted_to = *c,
        .counted_ms = clock_ms(),
        .parent_counter = get_be32(counter),
        .thread = c->thread,
        .fd = (int)c->args[0],
        .was_kept = was_kept,
        .was_resumed = was_resumed};
    return 0;
}

static bool is_probe_due(uint64_t *last_ms)
{
    if (clock_ms() - *last_ms < PROBE_MS) {
        return false;
    }
    *last_ms = clock_ms();
    return true;
}

void view_note_refused_writer(struct view *v, const struct caller *c)
{
    if (is_probe_due(&v->refusal_probed_ms) && pager_probe_has_read(c)) {
        refusals_note(REFUSAL_CONFLICT_IN_VIEW, v->path);
    }
}

int view_begin(struct view *v, const struct caller *c)
{
    return begin(v, c, false);
}

/* Begins a transaction for a program that writes without the cluster's write lock, and fails if another has committed
 * since the version that it has seen. The view moves meanwhile if the program dies. */
int view_resume(struct view *v, const struct caller *c)
{
    uint32_t seen = v->facts.counter;

    if (begin(v, c, true) != 0) {
        return EIO;
    }
    if (v->txn.parent_counter == seen) {
        return 0;
    }
    view_end(v, false);
    return view_complain(v, EIO,
        (v->form.is_wal ? !v->is_exclusive : v->has_unused_grant)
            ? "a transaction failed, because the program stalled as it took the write lock, and another committed "
              "meanwhile. It can be tried again"
            : "a transaction failed, because another program has committed, and this one uses PRAGMA "
              "locking_mode=EXCLUSIVE. It has to be the only writer: start it again, and use --lock");
}

/* ---- ending ---- */

int view_fail(struct view *v, const struct err *e)
{
    view_set_state(v, VIEW_FAILED);
    member_api->release(v->writer);
    return view_complain(v, e->code == DUST_FULL ? ENOSPC : EIO,
        e->code == DUST_UNKNOWN || e->code == DUST_REFUSED ? v->reported : e->text); /* the library logs these two */
}

/* Writes the new change counter and size into the transaction's header. In WAL mode SQLite does not advance the change
 * counter, and the member's format has no WAL mode. */
static int finish_header(struct view *v, uint32_t n_pages, uint32_t counter, struct err *e)
{
    uint8_t header[HEADER_BYTES];
    int rv = member_api->read(v->writer, header, sizeof header, 0, e);

    header[AT_WRITE_VERSION] = header[AT_READ_VERSION] = 1;
    put_be32(header + AT_COUNTER, counter);
    put_be32(header + AT_VALID_FOR, counter);
    put_be32(header + AT_PAGES, n_pages);
    return rv == DUST_OK ? member_api->write(v->writer, header, sizeof header, 0, e) : rv;
}

/* Finishes the transaction's header, and commits it in the cluster. The mutex is released while it waits for the
 * majority. */
int view_commit(struct view *v, uint32_t n_pages)
{
    struct err e;
    int rv;

    assert(v->state == VIEW_COMMITTING);
    member_api->set_shown(v->shown, false); /* a schema change would wait for this very view */
    view_unlock(v);
    rv = finish_header(v, n_pages, v->txn.parent_counter + 1, &e);
    if (rv == DUST_OK) {
        rv = member_api->commit(v->writer, &e);
    }
    pthread_mutex_lock(&v->mutex);
    pthread_mutex_lock(&v->copy.mutex); /* this may use the file, as the copy does */
    member_api->set_shown(v->shown, true);
    pthread_mutex_unlock(&v->copy.mutex);
    if (rv != DUST_OK) {
        return view_fail(v, &e);
    }
    view_set_state(v, VIEW_COMMITTED);
    v->has_unused_grant = false;
    v->reported[0] = '\0';
    return 0;
}

void view_end(struct view *v, bool is_kept)
{
    struct dfile *f = v->writer;

    v->kept_until_ms = clock_ms() + KEPT_MS;
    if (!is_kept) {
        v->writer = NULL;
        view_release(v, f);
    }
    view_set_state(v, is_kept ? VIEW_KEPT : VIEW_IDLE);
}

/* On a busy machine, or under a CPU quota, the answer may not have been sent yet, or the program has not run since. The
 * two are tested in the order in which they happen. */
static bool may_be_about_to_lock(const struct view_transaction *txn)
{
    return !txn->has_written && (caller_is_waiting(&txn->granted_to) || thread_is_active(txn->granted_to.thread));
}

bool view_grant_is_old(const struct view *v)
{
    uint64_t age_ms;

    if (v->state != VIEW_WRITING) {
        return v->state == VIEW_COMMITTED || v->state == VIEW_FAILED;
    }
    age_ms = clock_ms() - v->txn.granted_ms;
    if (age_ms < GRANT_MS) {
        return false;
    }

    /* A caller that has not had the processor gets longer, but not for ever. */
    return age_ms >= GRANT_MAX_MS || !may_be_about_to_lock(&v->txn);
}

/* ---- from time to time ---- */

/* Returns the kernel's count of a thread's read calls, or 0. */
static uint64_t count_read_calls(pid_t thread)
{
    char name[32], text[256] = "";
    const char *count;
    int fd;

    snprintf(name, sizeof name, "task/%d/io", thread);
    fd = identity_open_proc(thread, name, O_RDONLY);
    if (fd >= 0) {
        (void)!read(fd, text, sizeof text - 1);
        close(fd);
    }
    count = strstr(text, "syscr:");
    return count != NULL ? strtoull(count + strlen("syscr:"), NULL, 10) : 0;
}

/* Tells the member that a writer which only reads is not idle. The writer's reads are not trapped, but the kernel
 * counts them. */
static void note_reading(struct view *v)
{
    uint64_t calls = count_read_calls(v->txn.thread);

    if (v->txn.read_calls != 0 && calls >= v->txn.read_calls + READS_PER_SIGN) {
        member_api->note_work(v->writer);
    }
    v->txn.read_calls = calls;
    v->txn.counted_ms = clock_ms();
}

void view_tick_transaction(struct view *v)
{
    if ((v->state == VIEW_QUEUED || v->state == VIEW_KEPT) && clock_ms() >= v->kept_until_ms) {
        view_complain(v, 0, v->state == VIEW_QUEUED ? v->refusal.text : v->reported);
        view_end(v, false);
    } else if (v->state == VIEW_WRITING && clock_ms() - v->txn.counted_ms >= COUNT_MS) {
        note_reading(v);
    }
}
