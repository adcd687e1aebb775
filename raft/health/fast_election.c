/* Followers do not wait a whole election timeout for a leader whose process has ended.
 *
 * In Raft, a follower campaigns after an election timeout of silence (section 5.2), because a silent leader may only be
 * slow. But when a process ends, its connections close and no new ones can be made, which says more than silence. So a
 * follower that has no connection to its leader, and has not heard from it for fast_election_quiet_ms(), treats its
 * election timeout as expired.
 *
 * All followers notice at about the same time, and simultaneous candidates split the vote. So the voter with the lowest
 * id campaigns at once, and the others follow in time slots some tens of milliseconds apart. One that asks just before
 * the others have noticed is refused, and it may be the only one whose log is long enough to win. So they keep asking,
 * each in its slot, for one election timeout.
 *
 *   following ──no connection, and quiet──▶ leader lost ──its slot──▶ pre-vote ──a majority agrees──▶ candidate
 *       ▲─────a connection, or a message───────┘                      └──▲ its next slot
 *
 * From "candidate" on, libraft does the rest.
 *
 * Safety does not depend on when a member campaigns. A voter agrees only if its own election timeout has expired by the
 * same rule (leader_lost in libraft/guard_recv.c), and a pre-vote changes nothing. A member that is wrong about its
 * leader deposes nobody, and follows it again at the next heartbeat.
 *
 * Failure cases
 *   - A connection breaks while the leader lives: it is made again within about 20 ms, and the leader's messages come
 *     on a connection of their own.
 *   - The leader's machine goes silent, or the network drops packets: TCP keeps the connections, and the normal
 *     election timeout decides.
 *   - A stalled voter grants a pre-vote, then reads the leader's last message and refuses the vote. The candidate
 *     starts another term once that voter has had time to notice again. It does the same after a split vote.
 *   - Another process takes the leader's member over: it comes back as a follower, as after any restart. */
#include "raft/health/fast_election.h"

#include <stdlib.h>

#include "raft/core/state.h"
#include "raft/replication/io.h"

#define QUIET_HEARTBEATS 2u
#define SLOTS_PER_HEARTBEAT 2u

struct fast_election {
    bool leader_lost;       /* this follower has noticed that its leader's process has ended */
    unsigned round_ms;      /* from one of its slots to the next */
    raft_time ask_until_ms; /* when it stops using its slots */
};

struct fast_election *fast_election_new(void)
{
    return calloc(1, sizeof(struct fast_election));
}

uint64_t fast_election_quiet_ms(const struct node *n)
{
    return (uint64_t)QUIET_HEARTBEATS * n->raft.heartbeat_timeout;
}

/* Has this follower no connection to its leader, and not heard from it for the quiet time? */
static bool leader_is_lost(const struct node *n)
{
    const char *address = NULL;
    raft_id leader = node_leader(n, &address);
    int64_t heard;

    if (n->raft.state != RAFT_FOLLOWER || leader == 0 || leader == n->self.id || peers_connected(n->peers, address)) {
        return false;
    }
    heard = peers_last_heard_ms(n->peers, address);
    return heard >= 0 && (uint64_t)heard >= fast_election_quiet_ms(n);
}

/* The total length of the slots of the voters with a lower id. */
static unsigned slots_before_ms(const struct node *n, raft_id id)
{
    raft_id leader = node_leader(n, NULL);
    unsigned before = 0;

    for (unsigned i = 0; i < n->raft.configuration.n; i++) {
        const struct raft_server *s = &n->raft.configuration.servers[i];

        before += s->role == RAFT_VOTER && s->id < id && s->id != leader;
    }
    return before * n->raft.heartbeat_timeout / SLOTS_PER_HEARTBEAT;
}

/* Has a candidate campaign again in its next slot, instead of waiting for a whole election timeout. */
static void ask_again(struct node *n)
{
    struct raft *r = &n->raft;
    raft_time now = r->io->time(r->io);
    unsigned after_ms = n->fast_election->round_ms;

    if (r->state != RAFT_CANDIDATE || now >= n->fast_election->ask_until_ms) {
        return;
    }

    /* After a real vote, a voter that has refused needs time to notice the loss again, and the slots have to keep the
     * candidates apart. */
    if (!r->candidate_state.in_pre_vote) {
        after_ms += (unsigned)fast_election_quiet_ms(n) + slots_before_ms(n, n->self.id);
    }

    /* libraft campaigns when it finds that its timeout has expired. */
    if (now - r->election_timer_start >= after_ms) {
        r->candidate_state.randomized_election_timeout = after_ms;
        io_elapse(n);
    }
}

/* Notices that the leader's process has ended, and has this follower campaign when its time slot comes. */
void fast_election_tick(struct node *n)
{
    struct raft *r = &n->raft;

    /* This also covers a member that is a candidate already, and may have to ask again. */
    if (!leader_is_lost(n)) {
        n->fast_election->leader_lost = false;
        ask_again(n);
        return;
    }
    if (!n->fast_election->leader_lost) {
        *n->fast_election = (struct fast_election){.leader_lost = true,
            .round_ms = slots_before_ms(n, UINT64_MAX),
            .ask_until_ms = r->io->time(r->io) + r->election_timeout};

        /* Backdate the timer by one election timeout, so that only the wait for this member's slot is left. */
        r->follower_state.randomized_election_timeout = r->election_timeout + slots_before_ms(n, n->self.id);
        r->election_timer_start = r->io->time(r->io) - r->election_timeout;
    }

    /* Give libraft a tick now, so that it campaigns in the slot and not at its own next tick. */
    if (r->io->time(r->io) - r->election_timer_start >= r->follower_state.randomized_election_timeout) {
        io_elapse(n);
    }
}
