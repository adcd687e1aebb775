/* Restarting the libraft instance. The application's connections stay open and notice at most a pause.
 *
 *   running ──the log has to be truncated, or entries were skipped──▶ closing ──event loop ended──▶ running
 *      ├──a log write failed, an entry could not be applied, or files were moved──▶ closing ──▶ waiting
 *      └──the member has failed──▶ closing ──▶ offline for good
 *   waiting ──the probe succeeds──▶ closing ──▶ running
 *   waiting ──the probe or the start fails──▶ waiting, twice as long, up to WAIT_MAX_MS
 *   any ──shut down──▶ ended
 *
 * Each instance, and each wait, has its own libuv loop. node.c runs one after the other while `restarting` is set.
 *
 * A waiting member has no peers and no instance. Readers go on with what is committed here, and writers get an error at
 * once. Transactions in flight stay: they are resent when the member is back, or end as unknown at their deadline. The
 * probe runs in the thread pool. It checks that the files are in place, and writes and removes a file larger than a log
 * segment.
 *
 * A failed member closes its instance so that the others see it as down, and elect a leader if it was the leader. If it
 * stayed, it would store and vote for entries that it can never apply, and its log would grow without limit, because
 * only a snapshot compacts it.
 *
 * Invariants
 *   - What was applied stays applied: the next instance skips those entries (fsm_restart).
 *   - A member that went offline has acknowledged nothing that is not on its disk (libraft/guard.h), so it may come
 *     back at any time. */
#include "raft/node/restart.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "raft/health/repair.h"
#include "raft/health/reports.h"
#include "raft/node/loop.h"
#include "raft/node/node_impl.h"
#include "raft/node/parts.h"
#include "raft/replication/fsm.h"
#include "raft/replication/io.h"
#include "raft/replication/replicate.h"
#include "raft/transfer/installer.h"
#include "raft/transfer/receiver.h"
#include "raft/transfer/sender.h"
#include "raft/util/work.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"

#define WAIT_FIRST_MS 300u
#define WAIT_MAX_MS 5000u
#define DOUBLINGS_MAX 5               /* enough to reach WAIT_MAX_MS */
#define PROBE_BYTES ((off_t)10 << 20) /* more than a log segment */

/* Whether the member is waiting is node.restart_pending. */
struct restart {
    unsigned failures; /* since the member was last healthy */
    uint64_t next_probe_ms;
    bool probing;
    struct err result; /* written in the thread pool while `probing` */
    struct work work;
};

struct restart *restart_new(void)
{
    return calloc(1, sizeof(struct restart));
}

bool restart_recovering(const struct node *n)
{
    return n->restart->failures != 0;
}

/* ---- closing ---- */

/* Closes the instance and every handle, so that the event loop ends and node.c starts the next. Transactions stay in
 * flight, and other waiters are told to try again. */
static void restart_now(struct node *n)
{
    n->restarting = true;
    n->stopping = true;
    parts_leader_changed(n);
    parts_fail_waiters(n, NULL, DUST_AGAIN, NULL);
    sender_stop(n);
    installer_stop(n);
    receiver_stop(n);
    node_close_all(n);
}

void restart_truncated(struct node *n)
{
    raft_index index = guard_cut_index(&n->guard);

    report(&n->db->report, DUST_OK, "truncating the log from entry %llu on, and restarting Raft",
        (unsigned long long)index);
    io_truncate_on_restart(n, index);
    restart_now(n);
}

void restart_never(struct node *n)
{
    n->restart_pending = true;
    n->restart->next_probe_ms = UINT64_MAX;
    restart_now(n);
}

/* The error that writers get while the member waits. */
static int writers_code(const struct err *e)
{
    return e->code == DUST_FULL || e->code == DUST_MOVED ? e->code : DUST_IO;
}

/* Record why the member waits, for dust_status. */
static void set_failure(struct node *n, const struct err *e)
{
    pthread_mutex_lock(&n->mutex);
    if (n->state != NODE_FAILED) {
        n->failure = *e;
    }
    pthread_mutex_unlock(&n->mutex);
}

static void schedule_probe(struct node *n)
{
    struct restart *r = n->restart;
    uint64_t wait_ms = (uint64_t)WAIT_FIRST_MS << (r->failures < DOUBLINGS_MAX ? r->failures : DOUBLINGS_MAX);

    r->failures++;
    r->next_probe_ms = node_now(n) + (wait_ms < WAIT_MAX_MS ? wait_ms : WAIT_MAX_MS);
}

void restart_later(struct node *n, const struct err *e)
{
    int code = io_write_code(n) != 0 ? io_write_code(n) : writers_code(e);

    report_err(&n->db->report, e);
    set_failure(n, e);
    replicas_refuse_writes(n, code);
    reports_going_offline(n, code);
    n->restart_pending = true;
    schedule_probe(n);
    restart_now(n);
}

void restart_forget_instance(struct node *n)
{
    memset(&n->raft, 0, sizeof n->raft);
    memset(&n->guard, 0, sizeof n->guard);
    n->raft_open = n->running = n->raft_closed = n->stopping = n->restarting = false;
    n->messages_rejected = 0;
    n->opt.mode = NODE_RESUME;
    io_reset(n);
    replicate_reset(n);
    loop_reset(n);
    FOR_EACH_REPLICA (r, n) {
        repair_reset(r);
    }
    fsm_restart(n);
}

/* ---- waiting ---- */

/* In the thread pool: checks that the member's files are in place, and that the disk has room for a log segment and can
 * flush it. */
static void probe_run(struct work *work)
{
    struct node *n = work->data;
    struct err *e = &n->restart->result;
    static const char bytes[4096];
    const char *path = DATA_IN(n->db->dir, DATA_PROBE);
    int fd, rv;

    e->code = DUST_OK;
    /* The host lock may have been lost: see health/moved_files.c. */
    if (hostlock_take(&n->db->lock, n->db->dir, e) != DUST_OK || database_in_place(n->db, e) != DUST_OK) {
        return;
    }
    fd = ownership_open(path, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW);
    if (fd < 0) {
        err_sys(e, errno, "cannot write to %s", n->db->dir);
        return;
    }
    rv = posix_fallocate(fd, 0, PROBE_BYTES);
    if (rv == 0 && (pwrite(fd, bytes, sizeof bytes, 0) != (ssize_t)sizeof bytes || fsync(fd) != 0)) {
        rv = errno;
    }
    close(fd);
    unlink(path);
    if (rv != 0) {
        err_sys(e, rv, "cannot write to %s", n->db->dir);
    }
}

/* Restarts the member if the probe has succeeded, and otherwise schedules the next one. */
static void probe_done(struct work *work)
{
    struct node *n = work->data;
    struct restart *r = n->restart;

    r->probing = false;
    if (n->stopping) {
        return;
    }
    if (r->result.code == DUST_OK) {
        n->restart_pending = false;
        restart_now(n); /* this event loop ends, and the next one starts an instance */
        return;
    }
    if (r->result.code == DUST_MOVED) { /* that may be why the disk seemed to fail */
        set_failure(n, &r->result);
    }
    replicas_refuse_writes(n, writers_code(&r->result));
    schedule_probe(n);
}

/* Clears the failure, and accepts writes again. A member that has failed meanwhile, for example because it was removed,
 * stays failed. */
static void declare_healthy(struct node *n)
{
    bool failed;

    n->restart->failures = 0;
    pthread_mutex_lock(&n->mutex);
    failed = n->state == NODE_FAILED;
    if (!failed) {
        n->failure.code = DUST_OK;
    }
    pthread_mutex_unlock(&n->mutex);
    if (!failed) {
        replicas_refuse_writes(n, DUST_OK);
        report(&n->db->report, DUST_OK, "this member is back online: its disk works and its files are in place");
    }
}

/* Probes the disk while the member is offline. After the restart, it decides when the member counts as healthy
 * again. */
void restart_tick(struct node *n)
{
    struct restart *r = n->restart;

    if (n->restart_pending) {
        if (!r->probing && !n->stopping && node_now(n) >= r->next_probe_ms) {
            r->work.data = n;
            r->probing = true;
            work_queue(&n->loop, &r->work, probe_run, probe_done);
        }
    } else if (r->failures != 0 && n->running) {
        if (n->leader_ready && n->raft.last_stored >= n->raft.last_applied) {
            declare_healthy(n);
        } else if (n->raft.state == RAFT_CANDIDATE) {
            replicas_refuse_writes(n, DUST_OK); /* writers now wait for a leader, not for the disk */
        }
    }
}
