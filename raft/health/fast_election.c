/* A leader whose process has ended is not waited for.
 *
 * A follower campaigns when it has heard nothing for an election timeout (Raft, section 5.2): a leader that is silent may be
 * slow. But when a process ends, its connections do, and where nobody listens no new one is made: that tells more than
 * silence. So a follower that has no connection to its leader, and has heard nothing from it for lost_quiet_ms(), takes
 * its election timeout for over, and campaigns: the voter with the lowest id at once, the others one after the other some
 * tens of milliseconds later, for all find out at the same time, and who campaigns at the same time splits the votes.
 *
 * Nearly the same time: who asks a moment before the others have found out is refused, and may be the only one whose log is long
 * enough to win. So for an election timeout they go on asking, by turns.
 *
 *   hearing ──no connection, and quiet──▶ lost ──when it is its turn──▶ asking ──a majority would vote──▶ candidate (libraft)
 *      ▲──────a connection, or a word──────┘                            └─▲ its next turn
 *
 * Nothing rests on when a member campaigns. Who is asked for a vote says yes only if its own election timeout is over, by
 * the same clock (guard_recv.c, leader_lost), and the first question is one that changes nothing (pre-vote): so a member
 * that wrongly believes its leader lost deposes nobody, and follows it again at its next heartbeat.
 *
 * Failure cases, and what holds then:
 *   - A connection breaks, and the leader lives: it is made again within some 20 ms, and what the leader sends comes on
 *     another one, of its own.
 *   - The leader's machine goes without a word, or a network drops what it should carry: connections stay, as far as TCP
 *     knows, and the election timeout decides as before.
 *   - A voter that stood still says that it would vote, then reads the leader's last words, and does not: the candidate
 *     begins another term when that one has had time to find the leader lost again. So it does after a split vote.
 *   - Another process takes the member over (docs/PROCESSES.md): it comes back as a follower, as after any restart. */
#include "raft/node/node_impl.h"

#define QUIET_HEARTBEATS 2u
#define STAGGER 2u /* parts of a heartbeat between one and the next */

uint64_t lost_quiet_ms(const struct node *n)
{
    return QUIET_HEARTBEATS * n->raft.heartbeat_timeout;
}

static bool is_lost(const struct node *n)
{
    const char *address = NULL;
    raft_id leader = node_leader(n, &address);
    int64_t heard;

    if (n->raft.state != RAFT_FOLLOWER || leader == 0 || leader == n->self.id ||
        peers_connected(n->peers, address)) {
        return false;
    }
    heard = peers_last_heard_ms(n->peers, address);
    return heard >= 0 && (uint64_t)heard >= lost_quiet_ms(n);
}

/* How long the turns of all voters below this id take. */
static unsigned turns_ms(const struct node *n, raft_id id)
{
    raft_id leader = node_leader(n, NULL);
    unsigned before = 0;

    for (unsigned i = 0; i < n->raft.configuration.n; i++) {
        const struct raft_server *s = &n->raft.configuration.servers[i];

        before += s->role == RAFT_VOTER && s->id < id && s->id != leader;
    }
    return before * n->raft.heartbeat_timeout / STAGGER;
}

static void ask_again(struct node *n)
{
    struct raft *r = &n->raft;
    raft_time now = r->io->time(r->io);
    unsigned after_ms = n->lost.round_ms;

    if (r->state != RAFT_CANDIDATE || now >= n->lost.ask_until_ms) {
        return;
    }
    if (!r->candidate_state.in_pre_vote) {
        after_ms += (unsigned)lost_quiet_ms(n) + turns_ms(n, n->self.id);
    }
    if (now - r->election_timer_start >= after_ms) {
        r->candidate_state.randomized_election_timeout = after_ms;
        io_elapse(n);
    }
}

void lost_tick(struct node *n)
{
    struct raft *r = &n->raft;

    if (!is_lost(n)) {
        n->lost.noticed = false;
        ask_again(n);
        return;
    }
    if (!n->lost.noticed) {
        n->lost = (struct lost){
            .noticed = true, .round_ms = turns_ms(n, UINT64_MAX), .ask_until_ms = r->io->time(r->io) + r->election_timeout};
        r->follower_state.randomized_election_timeout = r->election_timeout + turns_ms(n, n->self.id);
        r->election_timer_start = r->io->time(r->io) - r->election_timeout;
    }
    if (r->io->time(r->io) - r->election_timer_start >= r->follower_state.randomized_election_timeout) {
        io_elapse(n);
    }
}
