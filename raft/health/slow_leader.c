#include "raft/health/slow_leader.h"

#include <stdlib.h>

#include "raft/health/slow_disk.h"
#include "raft/membership/change.h"
#include "raft/replication/large_commit.h"
#include "vfs/util/clock.h"

#define MARGIN_US 5000 /* by which the leader may always be slower */
#define LEAK_US 200    /* from the score, in each tick */
#define PEAK_SAMPLES 16U
#define PEAK_TICKS 2048U /* the others' longest time fades over so many entries, and over so many ticks */
#define GIVE_UP_US 5000000U
#define CALM_MS 600000U
#define DOUBLINGS_MAX 2U

struct sample {
    raft_index index; /* 0: no entry is being timed */
    uint64_t begun_us;
    uint64_t own_us, others_us; /* 0: not yet */
};

struct slow_leader {
    raft_term term;
    struct sample sample;
    uint64_t sampled_tick;
    uint64_t peak_us;
    int64_t score_us;
    uint64_t unheard_ms; /* by ticks: for so long all other voters have been silent */
    unsigned doublings;
    uint64_t tried_ms;
    struct raft_transfer transfer;
};

struct slow_leader *slow_leader_new(void)
{
    return calloc(1, sizeof(struct slow_leader));
}

/* Are the other voters that have this entry a majority without the leader? */
static bool others_have(const struct node *n, raft_index index)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    unsigned voters = 0, have = 0;

    for (unsigned i = 0; i < conf->n; i++) {
        if (conf->servers[i].role == RAFT_VOTER) {
            voters++;
            have += conf->servers[i].id != n->self.id && inside_match(&n->raft, i) >= index;
        }
    }
    return have > voters / 2;
}

/* Returns the score after one more entry, for which the leader's disk has taken `own_us`. Only the flush counts, and
 * not the wait behind a large transaction, which would be the same on another leader. */
static int64_t score_with(struct node *n, uint64_t own_us)
{
    const struct slow_leader *l = n->slow_leader;
    uint64_t flush_us = slow_disk_flush_us(n);
    int64_t score_us = l->score_us + (int64_t)(own_us < flush_us ? own_us : flush_us) -
                       (int64_t)(SLOW_FACTOR * l->peak_us) - MARGIN_US;

    return score_us > 0 ? score_us : 0;
}

/* Notes when the leader's disk, and a majority without it, have the entry that is being timed. Then it updates the
 * score. */
static void time_entry(struct node *n)
{
    struct slow_leader *l = n->slow_leader;
    struct sample *s = &l->sample;
    uint64_t took_us = clock_us() - s->begun_us + 1;

    if (s->own_us == 0 && n->raft.last_stored >= s->index) {
        s->own_us = took_us;
    }
    if (s->others_us == 0 && others_have(n, s->index)) {
        s->others_us = took_us;
        l->peak_us -= l->peak_us / PEAK_SAMPLES;
        l->peak_us = took_us > l->peak_us ? took_us : l->peak_us;
    }
    if (s->own_us != 0 && (s->others_us != 0 || took_us > GIVE_UP_US)) {
        /* If the others never became a majority, nobody could take over, and the score starts again. */
        l->score_us = s->others_us != 0 ? score_with(n, s->own_us) : 0;
        s->index = 0;
    }
}

void slow_leader_poll(struct node *n)
{
    struct slow_leader *l = n->slow_leader;

    /* With fewer than three members, the others are never a majority. */
    if (!node_is_leader(n) || l->term != n->raft.current_term || n->raft.configuration.n < 3) {
        l->term = n->raft.current_term;
        l->sample.index = 0;
        l->score_us = 0;
    } else if (l->sample.index != 0) {
        time_entry(n);
    } else if (l->sampled_tick != n->ticks && inside_last_index(&n->raft) > n->raft.last_stored) {
        l->sampled_tick = n->ticks;
        l->sample = (struct sample){.index = inside_last_index(&n->raft), .begun_us = clock_us()};
    }
}

static void on_transfer(struct raft_transfer *transfer)
{
    (void)transfer;
}

/* Transfers the leadership to another voter, because this member's disk is slow. A membership change that is under way
 * fails, as at any change of leader, and its requester asks again. */
static void hand_over(struct node *n)
{
    struct slow_leader *l = n->slow_leader;
    const char *address;
    raft_id next = change_next_up(n, n->self.id, RAFT_VOTER, &address);

    if (next == 0 || n->raft.transfer != NULL || raft_transfer(&n->raft, &l->transfer, next, on_transfer) != 0) {
        return;
    }
    report_warning(&n->db->report,
        "handing the leadership to member %llu, because this member's disk is slow: a flush takes %llu ms here, and at "
        "most %llu ms on a majority. Check the disk",
        (unsigned long long)next, (unsigned long long)(slow_disk_flush_us(n) / 1000),
        (unsigned long long)(l->peak_us / 1000 + 1));
    l->score_us = 0;
    l->tried_ms = node_now(n);
    l->doublings += l->doublings < DOUBLINGS_MAX;
}

/* The voter with most of the log, if no other voter has answered lately. Otherwise 0. */
static raft_id successor_if_unheard(const struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    unsigned voters = 0, heard = 1, best = conf->n;

    for (unsigned i = 0; i < conf->n; i++) {
        const struct raft_server *s = &conf->servers[i];

        voters += s->role == RAFT_VOTER;
        if (s->role == RAFT_VOTER && s->id != n->self.id) {
            heard += node_last_heard_ms(n, s) < (int64_t)n->raft.election_timeout / 2;
            if (best == conf->n || inside_match(&n->raft, i) > inside_match(&n->raft, best)) {
                best = i;
            }
        }
    }
    return voters >= 3 && heard == 1 ? conf->servers[best].id : 0;
}

/* Tells another voter to campaign once none has answered for an election timeout. */
static void hand_over_if_unheard(struct node *n)
{
    struct slow_leader *l = n->slow_leader;
    raft_id next = successor_if_unheard(n);

    /* successor_if_unheard has seen half a timeout of silence already, so only the other half is counted here. */
    l->unheard_ms = next != 0 && !large_commit_excuses_silence(n) ? l->unheard_ms + TICK_MS : 0;
    if (l->unheard_ms >= n->raft.election_timeout / 2 && n->raft.transfer == NULL &&
        raft_transfer(&n->raft, &l->transfer, next, on_transfer) == 0) {
        report_warning(&n->db->report,
            "giving up the leadership, because no other voter answers. Check that they are running, and can reach %s",
            n->address);
    }
}

/* Hands the leadership over if no other voter answers, or if the score of this member's slow disk has reached its
 * limit. */
void slow_leader_tick(struct node *n)
{
    struct slow_leader *l = n->slow_leader;
    const struct sample *s = &l->sample;
    int64_t score_us = l->score_us;

    /* The score, the others' longest time and the doublings all fade, so that old events stop counting. */
    l->score_us -= l->score_us < LEAK_US ? l->score_us : LEAK_US;
    l->peak_us -= l->peak_us / PEAK_TICKS;
    l->doublings = node_now(n) - l->tried_ms < CALM_MS ? l->doublings : 0;
    if (!node_is_leader(n) || l->term != n->raft.current_term) {
        l->unheard_ms = 0;
        return;
    }
    hand_over_if_unheard(n);

    /* The others have the entry and the leader does not yet. It counts with the time so far, because the flush may
     * hang. */
    if (s->index != 0 && s->others_us != 0) {
        score_us = score_with(n, clock_us() - s->begun_us);
    }
    if ((uint64_t)score_us >= (uint64_t)n->raft.election_timeout * 1000 << l->doublings) {
        hand_over(n);
    }
}
