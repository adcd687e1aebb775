/* The order of work in the event loop.
 *
 * Messages, jobs and finished disk writes are handled as they arrive. Just before the event loop sleeps, one function
 * checks what has changed, proposes the collected transactions and sends what is due. So everything that arrived
 * together is proposed together, and leaves in one message. Timeouts and periodic checks run on a tick, every TICK_MS.
 */
#include "raft/node/loop.h"

#include <stdlib.h>

#include "raft/core/forward.h"
#include "raft/core/jobs.h"
#include "raft/core/state.h"
#include "raft/databases/abandoned.h"
#include "raft/databases/database_cache.h"
#include "raft/databases/member_wait.h"
#include "raft/databases/rights_watch.h"
#include "raft/databases/seen_logs.h"
#include "raft/health/clocks.h"
#include "raft/health/erasure.h"
#include "raft/health/fast_election.h"
#include "raft/health/key_reload.h"
#include "raft/health/moved_files.h"
#include "raft/health/refetch.h"
#include "raft/health/repair.h"
#include "raft/health/reports.h"
#include "raft/health/single_member.h"
#include "raft/health/slow_disk.h"
#include "raft/health/slow_leader.h"
#include "raft/health/spares.h"
#include "raft/health/surplus.h"
#include "raft/lease/lease_leader.h"
#include "raft/lease/lease_member.h"
#include "raft/lease/read_lease_leader.h"
#include "raft/lease/read_lease_member.h"
#include "raft/membership/address_sign.h"
#include "raft/membership/bootstrap.h"
#include "raft/membership/change.h"
#include "raft/membership/divergence.h"
#include "raft/membership/join.h"
#include "raft/membership/move.h"
#include "raft/membership/roles.h"
#include "raft/membership/superseded.h"
#include "raft/node/node_impl.h"
#include "raft/node/parts.h"
#include "raft/node/restart.h"
#include "raft/replication/applier.h"
#include "raft/replication/checkpointer.h"
#include "raft/replication/early_commit.h"
#include "raft/replication/fsm.h"
#include "raft/replication/io.h"
#include "raft/replication/named_locks.h"
#include "raft/replication/proposer.h"
#include "raft/replication/read_index.h"
#include "raft/replication/replicate.h"
#include "raft/replication/retention.h"
#include "raft/replication/submit.h"
#include "raft/replication/throttle.h"
#include "raft/transfer/installer.h"
#include "raft/transfer/receiver.h"
#include "raft/transfer/sender.h"
#include "vfs/util/clock.h"

#define UNPOLLED_US 2000u /* how long a series of group commits may keep the event loop from its timers and sockets */

struct event_loop {
    uv_timer_t tick;
    uv_prepare_t before_sleep;
    struct clock_watch clocks;
    struct address_sign sign;

    /* libraft's state at the last loop_check_raft. */
    raft_term seen_term;
    int seen_state;
    raft_id seen_leader;
};

/* ---- what has changed in libraft ---- */

/* If the instance cannot go on, begin its restart and return true. */
static bool restart_if_broken(struct node *n)
{
    const char *detail = io_raft_io(n)->errmsg;
    struct err e;
    int status = guard_status(&n->guard, &e);

    if (status == DUST_AGAIN) {
        restart_truncated(n);
    } else if (status != DUST_OK) {
        if (detail[0] != '\0') {
            err_add(&e, " (%s)", detail);
        }
        restart_later(n, &e);
    } else if (n->raft.state == RAFT_UNAVAILABLE) {
        err_set(&e, DUST_IO, "this member is offline after an error in Raft, and will restart by itself: %s",
            raft_errmsg(&n->raft));
        restart_later(n, &e);
    } else if (fsm_stuck(n) != NULL) {
        restart_later(n, fsm_stuck(n));
    } else {
        return false;
    }
    return true;
}

/* Passes on to the other parts what has changed inside libraft: a failure, stored or applied entries, and a new term or
 * leader. */
void loop_check_raft(struct node *n)
{
    struct event_loop *l = n->event_loop;
    raft_id leader = node_leader(n, NULL);

    if (!n->running || n->stopping || restart_if_broken(n)) {
        return;
    }

    /* A checkpoint must not get ahead of this member's own log on disk. */
    FOR_EACH_REPLICA (r, n) {
        store_set_durable(r->db->store, n->raft.last_stored, &r->noted);
    }
    if (n->state == NODE_FAILED) {
        restart_never(n);
        return;
    }
    FOR_EACH_REPLICA (r, n) {
        if (applier_follow_log(r)) {
            divergence_applied(n);
            read_index_applied(n);
        }
    }
    if (n->raft.current_term != l->seen_term || n->raft.state != l->seen_state || leader != l->seen_leader) {
        l->seen_term = n->raft.current_term;
        l->seen_state = n->raft.state;
        l->seen_leader = leader;
        n->changed_ms = node_now(n);
        metrics_add(&n->db->metrics, METRIC_LEADER_CHANGES, 1);
        parts_leader_changed(n);
    }
}

/* ---- before the event loop sleeps ---- */

/* Lets every part act on what has arrived in this loop iteration, and then writes the log once for all of it. */
void loop_before_sleep(struct node *n)
{
    uint64_t begun_us = clock_us();
    bool early;

    do {
        /* A write that finishes at once, or a writer that submits again, brings another round. After UNPOLLED_US, no
         * more writers are waited for. */
        early = clock_us() - begun_us < UNPOLLED_US;
        replicate_ack(n);
        early_commit_poll(n);
        if (n->running && !n->stopping) {
            read_lease_member_poll(n);
        }
        FOR_EACH_REPLICA (r, n) {
            submit_answer(r);
        }
        jobs_check_group(n, early);

        /* Each check may begin a restart, after which the instance must not be used. */
        loop_check_raft(n);
        if (n->running && !n->stopping) {
            fsm_poll(n);
            proposer_poll(n);
            loop_check_raft(n);
            read_lease_leader_poll(n);
            read_index_poll(n); /* before the write lease, because it may pass the write lock on */
            FOR_EACH_REPLICA (r, n) {
                lease_member_poll(r);
                lease_leader_poll(r);
            }
            member_wait_poll(n);
            replicate_commit(n);
            single_member_poll(n);
            slow_leader_poll(n);
            installer_poll(n);
            sender_poll(n);
        }
        jobs_run_parked(n);
        database_cache_poll(n);
        jobs_run_deferred(n);
    } while (io_write(n) || (early && jobs_await_writer(n))); /* this is the only place that writes the log */
    replicate_ack(n);
}

static void on_before_sleep(uv_prepare_t *prepare)
{
    loop_before_sleep(prepare->data);
}

/* ---- ticks ---- */

/* Runs the timeouts and periodic checks that need a running libraft instance. */
static void tick_instance(struct node *n)
{
    fast_election_tick(n);
    loop_check_raft(n);
    proposer_tick(n);
    FOR_EACH_REPLICA (r, n) {
        submit_tick(r);
    }
    replicate_tick(n);
    FOR_EACH_REPLICA (r, n) {
        lease_member_tick(r);
        lease_leader_tick(r);
    }
    read_lease_leader_tick(n);
    throttle_tick(n);
    slow_disk_tick(n);
    slow_leader_tick(n);
    roles_tick(n);
    spares_tick(n);
    abandoned_tick(n);
    seen_logs_tick(n);
    rights_watch_tick(n);
    address_sign_update(&n->event_loop->sign, n);
    reports_tick(n);
    named_locks_publish(n);
    clocks_tick(&n->event_loop->clocks, n->db);
    erasure_tick(n);
    retention_adapt(n);
    retention_reclaim(n);
    FOR_EACH_REPLICA (r, n) {
        if (!n->stopping) {
            repair_tick(r);
        }
    }
    if (!n->stopping) { /* repair_tick may have begun a restart */
        io_tick(n);
    }
}

/* Runs every TICK_MS, also while the member joins or is offline, and gives each part its tick. */
static void on_tick(uv_timer_t *timer)
{
    struct node *n = timer->data;

    /* Other threads tell from ticked_ms whether the event loop is stalled, so it is set even while stopping. */
    n->ticks++;
    n->ticked_ms = clock_ms();
    if (n->stopping) {
        return;
    }
    if (n->opt.listens) {
        if (n->state == NODE_STARTING && n->ticks * TICK_MS >= SUPERSEDED_LISTEN_MS) {
            node_end_listening(n);
        }
        return;
    }
    bootstrap_tick(n);
    if (join_active(n)) {
        join_tick(n, surplus_is_undecided(n, join_added_ms(n)));
    }
    if (n->running) {
        tick_instance(n);
    }
    if (n->running || n->state == NODE_FAILED) { /* the process of a failed member is still its host process */
        FOR_EACH_REPLICA (r, n) {
            checkpointer_tick(r);
        }
        moved_files_tick(n);
    }
    key_reload_tick(n);
    refetch_tick(n);
    restart_tick(n);
    forward_tick(n);
    change_tick(n);
    move_tick(n);
    read_index_tick(n);
    join_promote_tick(n);
    sender_tick(n);
    receiver_tick(n);
    jobs_run_parked(n);
    database_cache_tick(n);
}

/* ---- lifecycle ---- */

struct event_loop *loop_new(void)
{
    return calloc(1, sizeof(struct event_loop));
}

void loop_open(struct node *n)
{
    struct event_loop *l = n->event_loop;

    uv_timer_init(&n->loop, &l->tick);
    uv_prepare_init(&n->loop, &l->before_sleep);
    l->tick.data = l->before_sleep.data = n;
}

void loop_start_ticks(struct node *n)
{
    n->ticked_ms = clock_ms();
    uv_timer_start(&n->event_loop->tick, on_tick, TICK_MS, TICK_MS);
}

void loop_start(struct node *n)
{
    uv_prepare_start(&n->event_loop->before_sleep, on_before_sleep);
    loop_start_ticks(n);
}

void loop_close(struct node *n)
{
    address_sign_release(&n->event_loop->sign);
    node_close_handle((uv_handle_t *)&n->event_loop->tick);
    node_close_handle((uv_handle_t *)&n->event_loop->before_sleep);
}

void loop_reset(struct node *n)
{
    struct event_loop *l = n->event_loop;

    l->seen_term = 0;
    l->seen_state = 0;
    l->seen_leader = 0;
}
