/* What a member's loop looks at: in each of its turns, and at each tick.
 *
 * Order within one turn of the loop: messages and disk completions are handled as they come; `prepare`, just before the
 * loop sleeps, looks at what has changed (state, term, commit index), proposes what was collected, and sends what is
 * due. So all that arrived together is proposed together, and leaves in one message. */
#include "raft/node/node_impl.h"
#include "vfs/util/clock.h"

#define UNPOLLED_US 2000u /* for so long one group after the other may keep the loop from its timers and sockets */

void watch_raft(struct node *n)
{
    raft_id leader = node_leader(n, NULL);
    struct err e;

    if (!n->running || n->stopping) {
        return;
    }
    switch (guard_status(&n->io.guard, &e)) {
    case DUST_OK:
        break;
    case DUST_AGAIN:
        again_cut(n);
        return;
    default:
        if (n->io.raft_io.errmsg[0] != '\0') {
            err_add(&e, " (%s)", n->io.raft_io.errmsg);
        }
        again_later(n, &e);
        return;
    }
    if (n->raft.state == RAFT_UNAVAILABLE) {
        err_set(&e, DUST_IO, "this member cannot go on: %s", raft_errmsg(&n->raft));
        again_later(n, &e);
        return;
    }
    if (n->fsm.stuck) {
        again_later(n, &n->fsm.stuck_on);
        return;
    }
    store_set_durable(n->db->store, n->raft.last_stored, &n->noted);
    if (n->state == NODE_FAILED) {
        again_never(n);
        return;
    }
    if (n->raft.last_applied != n->seen_applied && !n->fsm.paused) {
        n->seen_applied = n->raft.last_applied;
        store_set_applied(n->db->store, n->raft.last_applied);
        grant_applied(n);
    }
    if (n->raft.current_term != n->seen_term || n->raft.state != n->seen_state || leader != n->seen_leader) {
        n->seen_term = n->raft.current_term;
        n->seen_state = n->raft.state;
        n->seen_leader = leader;
        n->changed_ms = node_now(n);
        metrics_add(&n->db->metrics, METRIC_LEADER_CHANGES, 1);
        submit_leader_changed(n);
        grant_leader_changed(n);
    }
}

void watch_prepare(uv_prepare_t *prepare)
{
    struct node *n = prepare->data;
    uint64_t begun_us = clock_us();
    bool early;

    do {
        early = clock_us() - begun_us < UNPOLLED_US;
        send_answer(n);
        submit_answer(n);
        node_look_at_group(n, early);
        watch_raft(n);
        if (n->running && !n->stopping) {
            submit_look(n);
            watch_raft(n);
            grant_look(n);
            read_look(n);
            send_commit(n, false);
        }
        node_run_deferred(n);
    } while (io_write(n) || (early && node_await_writer(n))); /* nothing else writes what was appended */
    send_answer(n);
}

void watch_tick(uv_timer_t *timer)
{
    struct node *n = timer->data;

    n->ticks++;
    if (n->stopping) {
        return;
    }
    if (n->join.joining) {
        join_tick(n);
    }
    if (n->running) {
        lost_tick(n);
        watch_raft(n);
        submit_tick(n);
        send_tick(n);
        grant_tick(n);
        retention_adapt(n);
        if (!n->stopping) {
            repair_tick(n);
        }
        if (!n->stopping) {
            io_tick(n);
        }
    }
    if (n->running || n->state == NODE_FAILED) { /* that one is the host still */
        backlog_tick(n);
        away_tick(n);
    }
    again_tick(n);
    ask_tick(n);
    change_tick(n);
    read_tick(n);
    join_promote_tick(n);
    give_tick(n);
    transfer_tick(n);
}
