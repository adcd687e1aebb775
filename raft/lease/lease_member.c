/* The write turn between members: granted by the leader to one member at a time, in slices.
 *
 * It is for liveness only: it keeps members from building on the same parent at the same time. Nothing breaks when it
 * is lost, late or granted twice: what does not fit the log is void (DESIGN.md, section 2, rules 3 and 4).
 *
 * Two messages, each complete in itself, so that losing or repeating one does no harm:
 *
 *   TURN_STATE  leader to member, when something changes for it and every BEACON_MS:
 *               term; num0 holder; num1 number of its grant; num2 bit 0: the leader takes transactions, bit 1: the
 *               turn is recalled; num3 commit index; num4 the member's own clock, as its last TURN_WISH told it; num5
 *               and id1 index and version of the leader's last entry that took effect; num6 its clock; num7 so long ago
 *               it knew a majority in its term; id0 the leader's tail; data, every BEACON_MS: the roster
 *   TURN_WISH   member to leader, when something changes and in answer to each TURN_STATE:
 *               term; num0 writers that wait for the turn; num1 number of the grant it holds (0 none); num2 transactions in flight
 *               or being made; num3 number of a grant given back; num4 its clock; num5 the leader's clock, as the last
 *               TURN_STATE of this term told it; num6 number of the last grant it has held, in any term; id0 its own head
 *
 * Leader:   free ──first who asked──▶ granted ──it holds it──▶ taken
 *           granted ──it could hold it for an election timeout, and does not; somebody else wants it──▶ recalled
 *           taken ──its slice is over, and somebody else wants it──▶ recalled ──given back──▶ free
 *           granted, taken, recalled ──not heard from for an election timeout──▶ free
 * Member:   none ──TURN_STATE names it──▶ offered ──head is the leader's tail──▶ held (gate open)
 *           held ──recalled: gate shut──▶ the local holder has passed it on ──▶ none
 *
 * What was given back counts only when the leader has proposed all that its member had staged (its tail is the
 * member's head). A large transaction may be on its way for long: as long as parts of it come, or its member says that
 * it has something in flight, the next one waits, lest that one's transaction take its place. What comes no more for an
 * election timeout (for ten, if its member is alive and says that it has it) is given up.
 *
 * A new leader first gathers: it grants nothing until every member it can reach has said what it has in flight, and
 * then begins with the member that has something, so that a change of leader is a pause and not an error. If several
 * have, it is the one that had the turn last: what that one writes stands on what the others have in flight.
 *
 * With nobody asking, the leader's own member holds the turn. */
#include "raft/node/node_impl.h"
#include "vfs/util/clock.h"

void grant_poke(struct node *n)
{
    node_wake(n); /* grant_look runs before the loop sleeps again */
}

void grant_say(struct node *n, uint64_t given_back)
{
    struct grant *g = &n->grant;
    struct note w = {.kind = NOTE_TURN_WISH, .term = n->raft.current_term};
    struct head_info head;
    const char *address;
    raft_id leader = node_leader(n, &address);
    unsigned waiting;
    bool held;

    if (leader == 0) {
        return;
    }
    turn_state(&n->db->turn, &waiting, &held);
    store_head(n->db->store, &head);
    w.num[0] = waiting;
    w.num[1] = g->number;
    w.num[2] = atomic_load(&n->submit.count) + held;
    w.num[3] = given_back;
    w.num[4] = clock_boot_ms();
    w.num[5] = g->leader_clock_ms;
    w.num[6] = g->last_held;
    w.id[0] = head.id;
    g->told_want = waiting != 0;
    if (leader == n->self.id) {
        allot_wish_received(n, leader, &w);
    } else {
        send_note(n, address, leader, &w);
    }
}

static void try_open(struct node *n)
{
    struct grant *g = &n->grant;
    struct head_info agreed, head;

    if (g->offered == 0 || g->recalled) {
        return;
    }
    store_agreed(n->db->store, &agreed);
    store_head(n->db->store, &head);
    if (vid_equal(&agreed.id, &g->base) || vid_equal(&head.id, &g->base)) {
        g->number = g->last_held = g->offered;
        g->offered = 0;
        turn_open(&n->db->turn);
        grant_say(n, 0);
    }
}

static void try_give_back(struct node *n)
{
    struct grant *g = &n->grant;
    uint64_t number = g->number != 0 ? g->number : g->offered;
    unsigned waiting;
    bool held;

    if (!g->recalled || number == 0) {
        return;
    }
    turn_state(&n->db->turn, &waiting, &held);
    if (!held) {
        g->number = g->offered = 0;
        g->recalled = false;
        grant_say(n, number);
    }
}

static void lose(struct node *n)
{
    turn_shut(&n->db->turn);
    n->grant.number = n->grant.offered = 0;
    n->grant.recalled = false;
}

/* Is all up to this entry in the database? While something is wrong libraft goes on, and entries are passed over. */
static bool has_applied(const struct node *n, raft_index index)
{
    return n->raft.last_applied >= index && n->state != NODE_FAILED && !n->fsm.paused && !n->fsm.stuck;
}

/* The leader says that `commit` is committed, at some moment after our clock showed `echo`; and that it was the leader
 * still, as far as it knows for certain, `age` before that. What others may have agreed on since without it, it cannot
 * know. Once that is applied here, this member is as fresh as it was then. When the message arrived tells nothing. */
static void heard(struct node *n, raft_index commit, uint64_t echo, uint64_t age)
{
    struct grant *g = &n->grant;
    uint64_t then = echo > age ? echo - age : 0;

    if (g->told_ms == 0 && then != 0 && echo <= clock_boot_ms()) {
        g->told_ms = then;
        g->told_commit = commit;
    }
    grant_applied(n);
}

void grant_applied(struct node *n)
{
    struct grant *g = &n->grant;

    if (g->told_ms == 0 || !has_applied(n, g->told_commit)) {
        return;
    }
    if (g->told_ms > atomic_load(&g->fresh_ms)) {
        atomic_store(&g->fresh_ms, g->told_ms);
    }
    if (g->told_ms >= n->started_ms && !atomic_load(&n->db->caught_up)) {
        database_caught_up(n->db);
        store_wake(n->db->store, false);
    }
    g->told_ms = 0;
}

void grant_state_received(struct node *n, const struct note *note)
{
    struct grant *g = &n->grant;
    bool ready = (note->num[2] & TURN_READY) != 0, was_ready = g->leader_ready;
    uint64_t number = note->num[1];
    const struct roster_line *self;

    g->leader_ready = ready;
    g->leader_clock_ms = note->num[6];
    if (ready) { /* else it does not know yet what was committed before its term */
        heard(n, note->num[3], note->num[4], note->num[7]);
    }
    if (roster_decode(&g->roster, note->data, note->data_len, node_now(n))) {
        if (!node_is_leader(n)) {
            roll_roster(n, &g->roster);
            change_roster(n, &g->roster);
        }
        for (unsigned i = 0; i < g->roster.n; i++) {
            const struct roster_line *l = &g->roster.line[i];

            starts_has(&n->starts, l->id, l->boot, l->match_index < note->num[3] ? l->match_index : note->num[3]);
        }
    }
    change_diverged(n, note->num[5], &note->id[1]);
    self = roster_find(&g->roster, n->self.id);
    if (note->data_len != 0 && self != NULL && !node_is_leader(n) && self->had > n->loaded_index) {
        change_forgotten(n, self->had);
        return;
    }
    if (note->num[0] == n->self.id) {
        if (number != g->number) {
            if (number != g->offered) {
                lose(n);
            }
            g->recalled = g->recalled && number == g->offered;
            g->offered = number;
            g->base = note->id[0];
        }
        if ((note->num[2] & TURN_RECALLED) != 0) {
            g->recalled = true;
            turn_shut(&n->db->turn);
        }
    } else if (g->number != 0 || g->offered != 0) {
        lose(n);
    }
    if (ready && !was_ready) {
        submit_again(n);
    }
    try_open(n);
    try_give_back(n);
}

void grant_state(struct node *n, const struct wire_head *from, const struct note *note)
{
    if (!n->running || from->from != node_leader(n, NULL) || note->term != n->raft.current_term) {
        return;
    }
    grant_state_received(n, note);
    grant_say(n, 0);
}

void grant_leader_changed(struct node *n)
{
    struct grant *g = &n->grant;

    if (g->term != n->raft.current_term || !node_is_leader(n)) {
        lose(n);
        g->leader_ready = false;
        g->leader_clock_ms = 0;
        g->holder = 0;
        g->term = n->raft.current_term;
    }
}

/* Before the loop sleeps: has something changed for the turn? */
void grant_look(struct node *n)
{
    struct grant *g = &n->grant;
    unsigned waiting;
    bool held;

    try_open(n);
    try_give_back(n);
    if (g->number == 0 || node_is_leader(n)) {
        turn_state(&n->db->turn, &waiting, &held);
        if (waiting != 0 && !g->told_want && g->leader_ready) {
            grant_say(n, 0);
        }
    }
    allot_decide(n);
}

void grant_tick(struct node *n)
{
    turn_expire(&n->db->turn, n->grant.recalled);
    allot_tick(n);
}
