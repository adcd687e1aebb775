/* The write lease: the leader grants the right to write to one member at a time.
 *
 * The lease only avoids wasted work, by keeping two members from basing transactions on the same parent. Safety does
 * not depend on it, or on any clock: if it is lost, late or granted twice, the parent check rejects the transactions
 * that do not fit (ARCHITECTURE.md, "The parent check").
 *
 * There are two messages (net/messages.h). Each carries the sender's whole state, so losing or repeating one is
 * harmless.
 *
 *   RPC_LEASE_STATE     leader to member, when something changes for that member, and as the status heartbeat
 *   RPC_LEASE_REQUEST   member to leader, when something changes, and in answer to each RPC_LEASE_STATE
 *
 * A member's states (the leader's are at the top of lease_leader.c):
 *
 *   none ──the leader names this member──▶ offered ──the head is the start version──▶ held: writers get the write lock
 *   offered, held ──the lease is shared, and this member is idle──▶ released: none
 *   offered, held ──revoked──▶ no new writers ──the last writer has released the write lock──▶ released: none
 *   any ──the leader names another member, or the leader changes──▶ none
 *
 * A member is idle when no connection holds or wants the write lock. It does not wait for its commits, so the release
 * of a shared lease travels right behind the last transaction. Two kinds of holder wait a little longer:
 *   - A busy one, whose writers come straight back (vfs/write/turn.h) or are many, waits until its commits have ended
 *     and nobody has asked for BUSY_LINGER_US. It does not if the grant is awaited by a distant member.
 *   - One whose writers got the write lock and could not write, because their snapshots were out of date, waits for
 *     their retry. Otherwise another member would write first each time.
 *
 * Invariants
 *   - A connection gets the write lock only while the lease is held and not revoked.
 *   - A grant that was released is never taken up again.
 *
 * Failure cases
 *   - A message is lost: the next status heartbeat, and the answer to it, repeat its content.
 *     An added database has no heartbeat, so both sides repeat their messages while a member holds or wants its lease.
 *   - The database is asleep here: the member answers that it has nothing in flight, and releases any grant.
 *   - A lease state crosses the release, and still names this member: the member repeats the release.
 *   - The start version does not arrive, because this member is behind: the leader revokes the lease, and the member
 *     releases it without having held it. */
#include "raft/lease/lease_member.h"

#include <assert.h>
#include <stdlib.h>

#include "raft/core/group.h"
#include "raft/core/jobs.h"
#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "raft/lease/cluster_status.h"
#include "raft/lease/lease_leader.h"
#include "raft/libraft/inside.h"
#include "raft/membership/versions.h"
#include "raft/replication/catalog.h"
#include "raft/replication/read_index.h"
#include "raft/replication/submit.h"
#include "raft/replication/uncommitted.h"
#include "vfs/db/slow_writer.h"
#include "vfs/store/commit_time.h"
#include "vfs/store/lock_info.h"
#include "vfs/util/clock.h"

#define REPEAT_MS 200u
#define BUSY_LINGER_US 2000u
#define RETRY_LINGER_US 1000u /* doubles with each grant in a row under which nothing could be written */
#define RETRY_DOUBLINGS 5u    /* then it starts over, in case the writers never meant to write */

/* How the grant that this member holds has been used. */
struct tenure {
    bool awaited;           /* writers were waiting when it was taken up */
    bool crowded;           /* there have been many writers at a time */
    uint64_t writes;        /* turn_use.writes when it was taken up */
    uint64_t grants;        /* turn_use.grants when the member was last seen to be idle */
    uint64_t idle_since_us; /* 0: it is not idle */
};

/* Each grant of the lease has a number, never 0. */
struct lease_member {
    uint64_t held;      /* the grant that this member holds; 0: none */
    uint64_t last_held; /* the last grant that it held, in any term */
    uint64_t offered;   /* a grant that waits for its start version; 0: none */
    uint64_t released;  /* the last grant that it released */
    struct vid start_version;
    struct tenure tenure;
    unsigned unused; /* grants in a row under which its waiting writers wrote nothing */
    bool shared;     /* the lease is to be released whenever this member is idle */
    bool is_awaited; /* … even if it is busy */
    bool revoked;
    uint64_t sent_ms; /* the last lease request */
    bool requested;   /* the last lease request said that writers are waiting */
};

struct lease_member *lease_member_new(void)
{
    return calloc(1, sizeof(struct lease_member));
}

bool lease_member_holds(const struct replica *r)
{
    return r->lease_member->held != 0;
}

raft_id lease_member_holder(const struct replica *r)
{
    raft_id named = atomic_load(&lock_info_of(r->db->store)->member);

    if (cluster_status_is_cut_off(r->node)) {
        return 0;
    }
    return named != r->node->self.id || lease_member_holds(r) ? named : 0;
}

/* Sends the leader this member's whole state. `released` is the grant to release with this request, or 0. */
static void send_request(struct replica *r, uint64_t released)
{
    struct node *n = r->node;
    struct lease_member *m = r->lease_member;

    uint8_t releases[VERSIONS_TABLE_SIZE];
    struct lease_request request;
    struct head_info head;
    const char *address;
    raft_id leader = node_leader(n, &address);
    unsigned waiting;
    bool locked;

    if (leader == 0) {
        return;
    }
    turn_state(&r->db->turn, &waiting, &locked);
    store_head(r->db->store, &head);
    request = r->id == 0 ? cluster_status_request(n, divergence_own(n), releases)
                         : (struct lease_request){.term = n->raft.current_term};

    /* A database that is being verified cannot take the lease up, so it does not ask for it. */
    request.waiting_writers = atomic_load(&r->db->verifying) ? 0 : waiting;

    /* The holder of the write lock may be about to submit one more transaction. */
    request.in_flight = submit_count(r) + locked;
    request.held_grant = m->held;
    request.released_grant = released;
    request.last_held_grant = m->last_held;
    request.head = head.id;
    m->requested = waiting != 0;
    m->sent_ms = node_now(n);
    if (leader == n->self.id) {
        lease_leader_update(r, leader, &request);
    } else {
        rpc_send(n, address, leader, note_about(r->id, lease_request_encode(&request)));
    }
}

void lease_member_report(struct replica *r)
{
    send_request(r, 0);
}

/* Counts the connections that wait for the write lock, but returns 0 while one holds it. */
static unsigned waiting_writers(struct replica *r)
{
    unsigned waiting;
    bool locked;

    turn_state(&r->db->turn, &waiting, &locked);
    return locked ? 0 : waiting;
}

/* Takes up an offered grant and lets the writers in, if this member has the version that they must start from. */
static void try_take(struct replica *r)
{
    struct lease_member *m = r->lease_member;
    struct head_info head, speculative_head;

    if (m->offered == 0 || m->revoked || atomic_load(&r->db->verifying)) {
        return;
    }

    /* The leader need not wait for the previous holder's commits: it can stage them from its log. */
    if (m->is_awaited && node_is_leader(r->node) && waiting_writers(r) >= LEASE_MANY_WRITERS) {
        uncommitted_stage(r);
    }

    /* A transaction on any version other than the last one proposed would be refused. */
    store_agreed(r->db->store, &head);
    store_head(r->db->store, &speculative_head);
    if (vid_equal(&head.id, &m->start_version) || vid_equal(&speculative_head.id, &m->start_version)) {
        struct turn_use use = turn_watch(&r->db->turn, TURN_NOTIFY_NEVER);

        m->tenure = (struct tenure){
            .awaited = use.waiting != 0, .crowded = use.waiting >= GROUP_FULL_MIN, .writes = use.writes};
        m->held = m->last_held = m->offered;
        m->offered = 0;
        turn_open(&r->db->turn);
        send_request(r, 0);
    }
}

/* Did writers wait for the grant that is held, and write nothing? A client process may write without turn_keep. */
static bool is_unused(const struct replica *r, const struct turn_use *use)
{
    const struct lease_member *m = r->lease_member;
    struct head_info head;

    if (!m->tenure.awaited || use->writes != m->tenure.writes) {
        return false;
    }
    store_head(r->db->store, &head);
    return vid_equal(&head.id, &m->start_version);
}

/* If the holder has been idle for long enough, let no more writers in and return true. */
static bool stop_if_idle(struct replica *r)
{
    struct lease_member *m = r->lease_member;
    struct tenure *t = &m->tenure;
    enum turn_notify notify = t->crowded ? TURN_NOTIFY_NEVER : TURN_NOTIFY_UNLESS_BUSY;
    struct turn_use use = turn_watch(&r->db->turn, m->is_awaited ? TURN_NOTIFY_ALWAYS : notify);
    unsigned in_flight = submit_count(r);
    uint64_t now_us = clock_us(), linger_us;
    bool busy, unused;

    /* A busy holder's writers come back after their commits, so it is not idle while any is in flight. */
    t->crowded = t->crowded || use.waiting + in_flight >= GROUP_FULL_MIN;
    busy = !m->is_awaited && (use.busy || t->crowded);
    if (!use.idle || (busy && in_flight != 0)) {
        t->idle_since_us = 0;
        return false;
    }

    /* The idle time begins again if a writer has had the write lock since the last check. */
    if (t->idle_since_us == 0 || t->grants != use.grants) {
        t->idle_since_us = now_us;
        t->grants = use.grants;
    }

    /* Wait a moment for writers that are expected back, or that have to retry. */
    unused = is_unused(r, &use);
    linger_us = (busy ? BUSY_LINGER_US : 0) + (unused ? RETRY_LINGER_US << m->unused % RETRY_DOUBLINGS : 0);
    if (now_us - t->idle_since_us < linger_us || !turn_shut_if_idle(&r->db->turn)) {
        jobs_look_again(r->node);
        return false;
    }
    m->unused = unused ? m->unused + 1 : 0;
    return true;
}

/* Releases a revoked or shared grant, once this member's writers are done with it. */
static void try_release(struct replica *r)
{
    struct lease_member *m = r->lease_member;
    uint64_t grant = m->held != 0 ? m->held : m->offered;
    unsigned waiting;
    bool locked, due;

    /* Every message and every poll ends here. Only this thread writes `open`. */
    assert(r->db->turn.open == (m->held != 0 && !m->revoked));
    assert(m->held == 0 || (m->offered == 0 && m->held != m->released));
    if (grant == 0 || (!m->revoked && !m->shared)) {
        return;
    }
    if (m->revoked) {
        turn_state(&r->db->turn, &waiting, &locked);
        due = !locked;
    } else if (m->held != 0) {
        due = stop_if_idle(r);
    } else { /* a new leader grants the lease for the sake of transactions in flight, which it may not have yet */
        due = submit_count(r) == 0 && turn_watch(&r->db->turn, TURN_NOTIFY_NEVER).idle;
    }
    if (due) {
        assert(!r->db->turn.open);
        m->released = grant;
        m->held = m->offered = 0;
        m->revoked = m->shared = m->is_awaited = false;
        send_request(r, grant);
    }
}

/* Gives up the grant without telling the leader, and lets no more writers in. */
static void lose(struct replica *r)
{
    struct lease_member *m = r->lease_member;

    turn_shut(&r->db->turn);
    m->held = m->offered = 0;
    m->revoked = m->shared = m->is_awaited = false;
}

/* Records the grant in a lease state that names this member as the holder. */
static void accept_grant(struct replica *r, const struct lease_state *state)
{
    struct lease_member *m = r->lease_member;

    if (state->grant != m->held) {
        if (state->grant != m->offered) {
            lose(r);
        }
        m->offered = state->grant;
        m->start_version = state->last_proposed;
    }
    m->shared = m->shared || state->shared;
    m->is_awaited = m->is_awaited || state->awaited;

    /* A state that names a released grant has crossed the release. Treating it as revoked repeats the release. */
    if (state->revoked || state->grant == m->released) {
        m->revoked = true;
        turn_shut(&r->db->turn);
    }
}

static void publish_holder(struct replica *r, raft_id id)
{
    const struct raft_server *s = id != 0 ? inside_server(&r->node->raft, id) : NULL;

    lock_info_set_member(r->db->store, s != NULL ? id : 0, s != NULL ? node_address(r->node, s) : "");
}

static void publish_cut_off(struct replica *r)
{
    bool is_cut_off = cluster_status_is_cut_off(r->node);

    lock_info_set_cut_off(r->db->store, is_cut_off);
    turn_set_cut_off(&r->db->turn, is_cut_off);
}

/* Follows the leader's lease state: accepts a grant that names this member, or gives up one that no longer does. */
void lease_member_update(struct replica *r, const struct lease_state *state)
{
    struct node *n = r->node;
    struct lease_member *m = r->lease_member;
    bool was_ready = n->leader_ready;

    if (r->id == 0 && !cluster_status_read_state(n, state)) {
        return;
    }
    publish_holder(r, state->holder);
    if (state->holder == n->self.id) {
        accept_grant(r, state);
    } else if (m->held != 0 || m->offered != 0) {
        lose(r);
    }

    /* A new leader accepts transactions from now on, and may lack those that are in flight. */
    if (n->leader_ready && !was_ready) {
        FOR_EACH_REPLICA (each, n) {
            submit_again(each);
        }
    }
    try_take(r);
    try_release(r);
}

/* Answers a lease state for a database that is not open here: nothing is in flight, and any grant is released. */
static void answer_asleep(
    struct node *n, const struct wire_head *from, uint64_t database, const struct lease_state *state)
{
    const struct catalog_row *row = catalog_find(n, database);
    struct lease_request request = {.term = state->term,
        .released_grant = state->holder == n->self.id ? state->grant : 0,
        .head = row != NULL ? row->listing.head : (struct vid){{0}}};

    rpc_send(n, from->address, from->from, note_about(database, lease_request_encode(&request)));
}

/* Handles a lease state from the present leader, and answers it with this member's own state. */
void lease_member_received(struct node *n, const struct wire_head *from, const struct note *note)
{
    struct lease_state state = lease_state_decode(note);
    struct replica *r = replica_find(n, note->database);

    if (!n->running || from->from != node_leader(n, NULL) || state.term != n->raft.current_term) {
        return;
    }
    if (r == NULL) {
        answer_asleep(n, from, note->database, &state);
        return;
    }

    /* What concerns the whole cluster travels only with the lease of the first database. */
    if (r->id == 0 && state.roster_len != 0) {
        versions_heartbeat(n, from, &state);
        if (!versions_admit(n, from)) {
            return;
        }
    }
    if (r->id == 0) {
        commit_time_note(r->db->store, state.newest_time_us);
    }
    lease_member_update(r, &state);

    /* Every state is answered. That shows the leader that this member is alive, and replaces a lost request. */
    send_request(r, 0);
}

void lease_member_close(struct replica *r)
{
    struct lease_member *m = r->lease_member;
    uint64_t grant = m->held != 0 ? m->held : m->offered;

    lose(r);
    if (grant != 0 && !node_is_leader(r->node)) {
        send_request(r, grant);
    }
}

void lease_member_reset(struct replica *r)
{
    lose(r);
    publish_holder(r, 0);
    publish_cut_off(r);
}

void lease_member_poll(struct replica *r)
{
    struct lease_member *m = r->lease_member;
    unsigned waiting;
    bool locked;

    try_take(r);
    try_release(r);
    if (m->held == 0 || node_is_leader(r->node)) {
        turn_state(&r->db->turn, &waiting, &locked);
        if (waiting != 0 && !m->requested && r->node->leader_ready) {
            send_request(r, 0);
        }
    }
}

/* Enforces the time limits on the write lock, publishes whether this member is cut off, and repeats a request that may
 * be lost. */
void lease_member_tick(struct replica *r)
{
    struct lease_member *m = r->lease_member;
    unsigned waiting;
    bool locked;

    publish_cut_off(r);
    slow_writer_tick(r->db, m->revoked);

    /* An added database has no heartbeat to answer, so its request is repeated from here. */
    if (r->id != 0 && r->node->leader_ready && node_now(r->node) - m->sent_ms >= REPEAT_MS) {
        turn_state(&r->db->turn, &waiting, &locked);
        if (waiting != 0 || m->held != 0 || m->offered != 0 || submit_count(r) != 0) {
            send_request(r, 0);
        }
    }
}
