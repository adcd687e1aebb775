/* The loop thread of one member: its start and end. What it does in between: loop.c.
 *
 * Failure. A member whose log cannot be written latches itself dead (guard): it stops taking part, its writers get an
 * error that says why, its readers go on; it begins anew when the disk is well (restart.c). One that cannot go on at all
 * (node_fail) takes no part until it is restarted. */
#include "raft/node/node.h"

#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "raft/core/jobs.h"
#include "raft/core/rights_table.h"
#include "raft/databases/folder_claims.h"
#include "raft/databases/replica_parts.h"
#include "raft/databases/seen_logs.h"
#include "raft/health/moved_files.h"
#include "raft/membership/bootstrap.h"
#include "raft/membership/join.h"
#include "raft/net/own_name.h"
#include "raft/node/dispatch.h"
#include "raft/node/loop.h"
#include "raft/node/node_impl.h"
#include "raft/node/parts.h"
#include "raft/node/restart.h"
#include "raft/replication/applier.h"
#include "raft/replication/catalog.h"
#include "raft/replication/fsm.h"
#include "raft/replication/io.h"
#include "raft/replication/log_replay.h"
#include "raft/replication/read_index.h"
#include "raft/replication/replicate.h"
#include "raft/replication/submit.h"
#include "raft/transfer/installer.h"
#include "raft/transfer/receiver.h"
#include "raft/transfer/sender.h"
#include "raft/util/codes.h"
#include "raft/util/work.h"
#include "vfs/util/clock.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/fd.h"
#include "vfs/paths/hand_out_mark.h"
#include "vfs/util/thread.h"

#define CLOSE_LIMIT_MS 3000u
#define LOOP_RETRY_MS 300u
#define DESCRIPTORS 24u /* libuv and nanomsg end the program if they have none when they are first used */

struct node_thread {
    pthread_t id;
    uv_timer_t limit; /* on the time that closing may take */
    bool halting;     /* under the node's mutex: another thread waits for this one to end */
    struct job halt;
    struct answer bind_addresses; /* of a host name, for the first instance only */
};

struct node_thread *node_thread_new(void)
{
    return calloc(1, sizeof(struct node_thread));
}

void node_fail(struct node *n, const struct err *e)
{
    bool first;

    pthread_mutex_lock(&n->mutex);
    first = n->state == NODE_STARTING || n->state == NODE_RUNNING;
    if (first) {
        n->failure = *e;
        n->state = NODE_FAILED;
        n->up = true;
        pthread_cond_broadcast(&n->cond);
    }
    pthread_mutex_unlock(&n->mutex);
    if (first) {
        report(&n->db->report, node_was_removed(n) ? REPORT_REMOVED : e->code, "%s", e->text);
        replicas_refuse_writes(n, DUST_REFUSED);
        parts_fail_waiters(n, e->text, e->code, e->text);
    }
}

/* ---- start ---- */

/* What followers have sealed for an earlier start of ours nobody can open, and they send each other nothing until one of them
 * leads: then it would be votes, and the question what is in flight, that are lost. */
static void greet_all(struct node *n)
{
    for (unsigned i = 0; i < n->raft.configuration.n; i++) {
        if (n->raft.configuration.servers[i].id != n->self.id) {
            peers_greet(n->peers, node_address(n, &n->raft.configuration.servers[i]));
        }
    }
}

int node_begin_raft(struct node *n, struct err *e)
{
    struct raft_configuration conf;
    int rv;

    rv = io_init(n, e);
    if (rv != DUST_OK) {
        return rv;
    }
    snprintf(n->address, sizeof n->address, "%s", n->self.address);
    rv = raft_init(&n->raft, io_raft_io(n), fsm_init(n), n->self.id, n->address);
    if (rv == RAFT_INVALID) { /* the library is the wrong one; the log is not at fault */
        return err_set(e, DUST_IO, "%s", raft_errmsg(&n->raft));
    }
    if (rv != 0) {
        return err_set(e, code_of_raft(rv),
            "the log in %s/raft cannot be opened: %s. If the rest of the cluster is healthy, run dust_remove(id) on "
            "another member, delete this database and its state directory, and join again",
            n->db->dir, raft_errmsg(&n->raft));
    }
    n->raft_open = true;
    guard_init(&n->guard, &n->raft);
    raft_set_election_timeout(&n->raft, n->opt.election_ms);
    raft_set_heartbeat_timeout(&n->raft, n->opt.election_ms / 10 > 0 ? n->opt.election_ms / 10 : 1);
    raft_set_install_snapshot_timeout(&n->raft, 5 * n->opt.election_ms);
    /* The first snapshot of a new cluster is taken at once and leaves out entry 1: what the database held at the start
     * is in no log, so whoever joins has to begin with a snapshot. Trailing is never 0: that means a snapshot installed,
     * which takes the place of the log (storage.h). */
    raft_set_snapshot_threshold(&n->raft, n->opt.mode == NODE_BOOTSTRAP ? 2 : 1u << 16);
    raft_set_snapshot_trailing(&n->raft, n->opt.mode == NODE_BOOTSTRAP ? 1 : 2048);
    raft_set_pre_vote(&n->raft, true);
    raft_set_max_catch_up_rounds(&n->raft, 1000);
    if (n->opt.mode == NODE_BOOTSTRAP) {
        raft_configuration_init(&conf);
        rv = raft_configuration_add(&conf, n->self.id, n->address, RAFT_VOTER);
        if (rv == 0) {
            rv = raft_bootstrap(&n->raft, &conf);
        }
        raft_configuration_close(&conf);
        if (rv != 0) {
            return err_set(e, code_of_raft(rv), "cannot create a log in %s/raft: %s", n->db->dir,
                io_raft_io(n)->errmsg[0] != '\0' ? io_raft_io(n)->errmsg : raft_strerror(rv));
        }
    }
    rv = raft_start(&n->raft);
    if (rv != 0 && io_load_error(n)->code != DUST_OK) {
        *e = *io_load_error(n);
        return e->code;
    }
    if (rv != 0) {
        return err_set(e, code_of_raft(rv),
            "the log in %s/raft cannot be read: %s. If the rest of the cluster is healthy, run dust_remove(id) on "
            "another member, delete this database and its state directory, and join again",
            n->db->dir, raft_errmsg(&n->raft));
    }
    FOR_EACH_REPLICA (r, n) {
        store_set_applied(r->db->store, applier_skip_until(r));
    }
    io_started(n);
    moved_files_start(n);
    catalog_set_paused(n, hand_out_is_marked(n->db->path));
    n->running = true;
    if (n->loaded_index == 0) {
        log_replay_committed(n->replicas);
    }
    n->loaded_index = n->loaded_index != 0 ? n->loaded_index : inside_last_index(&n->raft);
    greet_all(n);
    loop_check_raft(n);
    return DUST_OK;
}

static void close_handle(uv_handle_t *h, void *arg)
{
    (void)arg;
    if (!work_owns(h)) {
        node_close_handle(h);
    }
}

static void peers_closed(void *arg)
{
    struct node *n = arg;

    n->peers = NULL;
    jobs_stop(n);
    loop_close(n);
    replicate_stop(n);
}

static void raft_has_closed(struct raft *r)
{
    struct node *n = r->data;

    n->raft_closed = true;
}

/* A disk that hangs keeps the loop from ending. It ends without the disk, so that peers and programs hear no more of this
 * instance; what is being written is waited for then (io_close_done). */
static void on_limit(uv_timer_t *timer)
{
    struct node *n = timer->data;

    report(&n->db->report, DUST_IO, "a write to the log in %s/raft has not finished after %u ms; still waiting for it",
        n->db->dir, CLOSE_LIMIT_MS);
    uv_walk(&n->loop, close_handle, NULL);
}

/* The loop ends when all handles are closed. */
void node_close_all(struct node *n)
{
    uv_timer_start(&n->thread->limit, on_limit, CLOSE_LIMIT_MS, CLOSE_LIMIT_MS);
    if (n->raft_open) {
        n->raft.data = n;
        guard_deinit(&n->guard);
        raft_close(&n->raft, raft_has_closed);
    }
    if (n->peers != NULL) {
        peers_close(n->peers, peers_closed, n);
    } else {
        peers_closed(n);
    }
}

/* From here on nothing new is begun. */
static void shut_down(struct node *n)
{
    bool closing = n->stopping;

    n->restarting = false;
    n->stopping = true;
    FOR_EACH_REPLICA (r, n) {
        turn_close(&r->db->turn);
    }
    parts_fail_waiters(
        n, "this member was stopped before the cluster responded", DUST_CLOSED, "this member is shutting down");
    sender_stop(n);
    installer_stop(n);
    receiver_stop(n);
    if (!closing) {
        node_close_all(n);
    }
}

/* The last step of a start that is no join. */
static int begin_member(struct node *n, struct err *e)
{
    int rv;

    if (n->opt.mode == NODE_BOOTSTRAP) {
        /* In this order: cut short after any step, ext/member/resume.c finishes it. */
        rv = member_save(n->db->dir, &n->self, e);
        if (rv == DUST_OK) {
            rv = database_begin(n->db, &n->self.cluster, n->opt.n_pages, e);
        }
        if (rv != DUST_OK) {
            return rv;
        }
    }
    rv = node_begin_raft(n, e);
    if (rv == DUST_OK && !join_active(n) && !n->opt.refetch &&
        !n->forming) { /* else it is up when it has arrived: whoever waits has lent us opt.counted_on */
        node_set_up(n);
    }
    return rv;
}

void node_end_listening(struct node *n)
{
    struct err e;

    n->opt.listens = false;
    if (begin_member(n, &e) != DUST_OK) {
        node_fail(n, &e);
        shut_down(n);
    }
}

static int start_on_loop(struct node *n, struct err *e)
{
    struct peers_options po = {.bind = n->self.bind,
        .address = n->address,
        .keys = &n->opt.keys,
        .recv = dispatch_message,
        .stale = dispatch_stale,
        .refused = dispatch_refused,
        .ctx = n,
        .bind_addresses = &n->thread->bind_addresses,
        .report = &n->db->report};
    int rv;

    loop_open(n);
    replicate_start(n);
    uv_timer_init(&n->loop, &n->thread->limit);
    uv_unref((uv_handle_t *)&n->thread->limit); /* nobody waits for it */
    n->thread->limit.data = n;
    rv = jobs_start(n, e);
    if (rv != DUST_OK) {
        return rv;
    }
    if (n->restart_pending) {
        loop_start_ticks(n);
        return DUST_OK;
    }
    if (n->up && database_in_place(n->db, e) != DUST_OK) { /* another folder would be read, and written to */
        return DUST_MOVED;
    }
    if (n->up && !fd_left(DESCRIPTORS)) { /* nanomsg begins anew, too, if this was its only socket */
        return err_set(
            e, DUST_IO, "this program has too many files open: the member resumes by itself when some are closed");
    }
    rv = bootstrap_start(n, e);
    if (rv != DUST_OK) {
        return rv;
    }
    rv = peers_open(&n->peers, &n->loop, &po, e);
    n->thread->bind_addresses.n = 0;
    if (rv == DUST_EXISTS && n->opt.mode == NODE_RESUME) {
        return err_set(e, DUST_EXISTS,
            "member %llu cannot listen on %s: address already in use. Stop the program that uses it. If %s is a copy "
            "of a running member's state directory, join with a new, empty database instead",
            (unsigned long long)n->self.id, n->self.bind, n->db->dir);
    }
    if (rv == DUST_MISUSE && n->opt.mode == NODE_RESUME) {
        err_add(e,
            ". If this machine has a new address, give it with bind=HOST:PORT (or --bind), and the member moves there");
    }
    if (rv != DUST_OK) {
        return rv;
    }
    if (n->opt.mode != NODE_RESUME) {
        snprintf(n->self.bind, sizeof n->self.bind, "%s", peers_bound_address(n->peers));
        if (n->self.address[0] == '\0') { /* not told to advertise another one */
            snprintf(n->self.address, sizeof n->self.address, "%s", n->self.bind);
        }
    }
    snprintf(n->address, sizeof n->address, "%s", n->self.address);
    loop_start(n);
    if (n->opt.mode == NODE_JOIN) {
        join_start(n);
        return DUST_OK;
    }
    return n->opt.listens ? DUST_OK : begin_member(n, e);
}

static void run_loop(struct node *n)
{
    struct err e;

    if (start_on_loop(n, &e) != DUST_OK) {
        bool passes = e.code == DUST_IO || e.code == DUST_FULL || e.code == DUST_EXISTS || e.code == DUST_NOMEM ||
                      e.code == DUST_MOVED || (e.code == DUST_MISUSE && n->up); /* its address may come back */

        if (passes && (restart_recovering(n) || n->up)) {
            restart_later(n, &e);
        } else {
            node_fail(n, &e);
            shut_down(n);
        }
    }
    jobs_run_queued(n);
    uv_run(&n->loop, UV_RUN_DEFAULT);
    node_close_handle((uv_handle_t *)&n->thread->limit);
    uv_run(&n->loop, UV_RUN_DEFAULT);
    io_close_done(n);
    FOR_EACH_REPLICA (r, n) {
        submit_answer_all(r);
    }
    jobs_run_deferred(n);
    work_loop_close(&n->loop);
}

/* It may be that memory or descriptors are scarce: that passes. False: this member is to stop. */
static bool new_loop(struct node *n)
{
    while (work_loop_init(&n->loop, NULL) != DUST_OK) {
        struct timespec until = deadline_in_ms(LOOP_RETRY_MS);
        bool stop;

        pthread_mutex_lock(&n->mutex);
        if (!n->thread->halting) {
            pthread_cond_timedwait(&n->cond, &n->mutex, &until);
        }
        stop = n->thread->halting;
        pthread_mutex_unlock(&n->mutex);
        if (stop) {
            return false;
        }
    }
    return true;
}

static void *loop_thread(void *arg)
{
    struct node *n = arg;

    run_loop(n);
    while (n->restarting) {
        restart_forget_instance(n);
        if (!new_loop(n)) {
            break;
        }
        run_loop(n);
    }
    pthread_mutex_lock(&n->mutex);
    jobs_halt_locked(n);
    n->stopping = true;
    n->restarting = false;
    if (n->state != NODE_FAILED) {
        n->state = NODE_STOPPED;
    }
    n->up = true;
    pthread_cond_broadcast(&n->cond);
    pthread_mutex_unlock(&n->mutex);
    jobs_run_queued(n);
    jobs_run_parked(n);
    return NULL;
}

static int wait_for_own_name(struct node *n, struct err *e)
{
    struct own_name_wait wait = {.bind = n->self.bind,
        .advertise = n->self.address,
        .keyed = !n->opt.keys.is_local,
        .timeout_ms = n->opt.mode == NODE_JOIN ? n->opt.join_timeout_ms : n->db->options.timeout_ms,
        .report = &n->db->report};
    int rv = n->opt.taking_over ? DUST_OK : own_name_wait(&wait, &n->thread->bind_addresses, e);

    if (n->thread->bind_addresses.n != 0) {
        n->name_wait_ms = clock_boot_ms() - n->started_ms;
    }
    if (rv == DUST_REFUSED && n->opt.mode == NODE_RESUME) {
        err_add(e, ". If the cluster has a key already, %s/key is missing: restore it, or pass that key", n->db->dir);
    }
    return rv;
}

int node_start(struct node **out, struct database *db, const struct node_options *opt, struct err *e)
{
    struct node *n = sodium_init() >= 0 ? parts_create(db) : NULL;
    bool has_data = opt->mode == NODE_RESUME && !opt->refetch;
    int rv;

    if (n == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    n->opt = *opt;
    n->self = opt->self;
    n->boot = STARTS_BOOT(n->self.starts + (opt->mode == NODE_RESUME), randombytes_random() | 1u);
    n->started_ms = clock_boot_ms();
    starts_load(&n->starts, &n->self);
    seen_logs_load(n);
    rights_table_load(n);
    db->origin = n->self.id;
    n->replicas->noted = n->self.file_version;
    store_set_durable(db->store, 0, &n->replicas->noted);
    read_index_init(n);
    if (!fd_left(DESCRIPTORS)) {
        rv = err_set(e, DUST_IO,
            "this program has too many files open: a member needs %u more file descriptors. Raise the limit with "
            "ulimit -n",
            DESCRIPTORS);
        goto fail;
    }
    rv = wait_for_own_name(n, e);
    rv = rv == DUST_OK ? jobs_init(n, e) : rv;
    if (rv != DUST_OK) {
        goto fail;
    }
    rv = work_loop_init(&n->loop, e);
    if (rv != DUST_OK) {
        goto fail;
    }
    replica_connect(n->replicas);
    if (thread_begin(&n->thread->id, loop_thread, n) != 0) {
        work_loop_close(&n->loop);
        rv = err_set(e, DUST_NOMEM, "cannot start a thread");
        goto fail;
    }
    pthread_mutex_lock(&n->mutex);
    while (!n->up) {
        pthread_cond_wait(&n->cond, &n->mutex);
    }

    /* A member can hear of its removal before this thread wakes. If it has its data, it opens, so that it can leave. */
    if (n->state == NODE_FAILED && !(has_data && node_was_removed(n))) {
        if (e != NULL) {
            *e = n->failure;
        }
        rv = n->failure.code;
    }
    pthread_mutex_unlock(&n->mutex);
    if (rv != DUST_OK) {
        node_stop(n);
        return rv;
    }
    *out = n;
    return DUST_OK;

fail:
    db->rep = (struct replicator){0};
    parts_destroy(n);
    return rv;
}

static void stop_run(struct node *n, struct job *job)
{
    (void)job;
    shut_down(n);
}

void node_halt(struct node *n)
{
    bool is_posted;

    if (n->thread->halting) { /* it has left its cluster, and is freed now */
        return;
    }
    pthread_mutex_lock(&n->mutex);
    n->thread->halting = true;
    n->state = n->state == NODE_RUNNING ? NODE_STOPPING : n->state;
    pthread_cond_broadcast(&n->cond);
    pthread_mutex_unlock(&n->mutex);
    n->thread->halt.run = stop_run;
    is_posted = jobs_post_unless_halted(n, &n->thread->halt);
    pthread_join(n->thread->id, NULL);

    /* The thread has ended by itself, as after a failed start. Its state is safe to touch only after the join. */
    if (!is_posted) {
        shut_down(n);
    }

    /* A directory that was put in its place is not this member's to write to. */
    if (n->accepted && !place_lost(&n->db->host_place, DATA_IN(n->db->dir, DATA_HOST))) {
        rights_table_save(n);
    }
    folder_claims_release(n);
}

void node_stop(struct node *n)
{
    if (n != NULL) {
        node_halt(n);
        n->db->rep = (struct replicator){0};
        parts_destroy(n);
    }
}
