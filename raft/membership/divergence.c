/* Each member reports its newest version to the leader, which compares it with its own at the same index. Equal
 * versions mean equal histories up to there. The leader's status heartbeat carries the newest point that a majority of
 * the voters shares with it, and each member compares itself with that point.
 *
 * The leader's states:
 *
 *   unconfirmed ──a majority has its head, or cannot tell──▶ undisputed
 *   undisputed ──a voter differs beyond the confirmed point──▶ disputed
 *   disputed ──a majority shares the leader's history up to there──▶ undisputed, and the members that differ stop
 *   disputed ──a majority shares another history──▶ the leader stops, and the others elect a new one
 *
 * Histories that are equal once stay so, because the logs do. So a leader is unconfirmed only if its process has not yet
 * found what it loaded from disk to be the majority's. A usual change of leader does not wait.
 *
 * Invariants
 *   - A member stops only if a majority of the voters has a history other than its own.
 *   - While its history is unconfirmed or disputed, the leader proposes no transaction and confirms no read.
 *   - A member that has started serves only `stale` reads until it has compared itself with a confirmed point that
 *     covers the committed part of the log that it has loaded.
 *
 * Failure cases
 *   - Neither history has a majority, because voters are down or evenly split: the dispute lasts until more voters
 *     report, or until the operator removes a member.
 *   - A report is ahead of the leader, or older than the leader remembers: it is ignored, and the next one counts.
 *   - A voter applies nothing, because it waits for a repair: after an election timeout of such reports
 *     the leader no longer waits for it. Only then can a diverged leader acknowledge a commit. Likewise, a follower waits
 *     for such a point for an election timeout, and then takes the newest. If it cannot compare that one, because a
 *     database of its own waits for a repair, its reads go ahead, and later points are compared as they come. */
#include "raft/membership/divergence.h"

#include <stdlib.h>
#include <string.h>

#include "raft/core/member_records.h"
#include "raft/core/state.h"
#include "raft/replication/applier.h"
#include "raft/replication/catalog.h"
#include "raft/replication/proposer.h"
#include "raft/replication/read_index.h"

struct witness {
    raft_id id;
    raft_index equal_until;      /* its history is the leader's up to here */
    raft_index differs_from;     /* where it was first seen to differ; 0: it does not differ */
    struct history_point newest; /* its last report that could be compared */
    struct history_point last;   /* its last report of any kind */
    uint64_t last_since_ms;      /* when it first made that one to a leader that was ready; 0: it has not */
    bool is_stuck;               /* it has repeated that one for an election timeout */
};

struct divergence {
    struct witness witnesses[MAX_MEMBERS];
    bool is_sound; /* a majority shares what this process has loaded from disk */

    /* The comparison that reads wait for after a start. */
    enum { FIRST_UNCHOSEN, FIRST_CHOSEN, FIRST_COMPARED } first_state;
    struct history_point first;
    uint64_t first_heard_ms; /* when a leader that was ready first sent a point; 0: none has */
};

struct divergence *divergence_new(void)
{
    return calloc(1, sizeof(struct divergence));
}

void divergence_reset(struct node *n)
{
    memset(n->divergence->witnesses, 0, sizeof n->divergence->witnesses);
    n->disputed = false;
    n->unconfirmed = !n->divergence->is_sound; /* a candidate that wins is not reset again */
}

/* The heads of all databases as of this index, mixed into one. Index 0 if that is not applied yet, or too long ago. */
static struct history_point own_point(const struct node *n, raft_index index)
{
    const struct vid *first =
        index != 0 && index <= applier_covered(n->replicas) ? heads_at(applier_history(n->replicas), index) : NULL;
    struct history_point point = {.index = index, .version = first != NULL ? *first : (struct vid){{0}}};

    return first != NULL && catalog_mix_heads(n, index, &point.version) ? point : (struct history_point){0};
}

static raft_index own_index(const struct node *n)
{
    raft_index covered = applier_covered(n->replicas);

    return covered < catalog_position(n) ? covered : catalog_position(n);
}

struct history_point divergence_own(const struct node *n)
{
    return own_point(n, own_index(n));
}

static void confirm(struct node *n);

/* Compares this member's history with a point that a majority shares, and stops the member if they differ. */
void divergence_check(struct node *n, const struct history_point *confirmed)
{
    const struct history_point own = own_point(n, confirmed->index);
    const struct vid *ours = own.index != 0 ? &own.version : NULL;
    char ours_hex[VID_HEX_SIZE];
    char theirs_hex[VID_HEX_SIZE];
    struct err e;

    if (ours == NULL || vid_equal(ours, &confirmed->version)) {
        /* A match at or beyond the end of the log that was loaded vouches for all that came from this member's disk. */
        n->divergence->is_sound = n->divergence->is_sound || (ours != NULL && confirmed->index >= n->loaded_index);
        confirm(n); /* the only voter gets no reports */
        return;
    }
    err_set(&e, DUST_CORRUPT,
        "this member has diverged from its cluster: at entry %llu it has version %s, but the majority has %s. It has "
        "stopped to avoid serving wrong data. Run dust_remove(%llu) on another member, delete this database and its "
        "state directory %s, and join again. Before that, `dust recover --force` can save what only it has",
        (unsigned long long)confirmed->index, vid_hex(ours, ours_hex), vid_hex(&confirmed->version, theirs_hex),
        (unsigned long long)n->self.id, n->db->dir);
    replicas_strayed(n);
    n->events->fail(n, &e);
}

void divergence_applied(struct node *n)
{
    struct divergence *d = n->divergence;

    /* The pages of a snapshot are read before libraft has installed it. */
    if (d->first_state != FIRST_CHOSEN ||
        (n->raft.last_applied < d->first.index && store_applied(n->db->store) < d->first.index)) {
        return;
    }
    d->first_state = FIRST_COMPARED;
    divergence_check(n, &d->first);
    if (n->state != NODE_FAILED) {
        read_index_compared(n);
    }
}

/* The point is kept until it is applied, because a member that is behind could never compare the newest one. */
void divergence_offered(struct node *n, const struct history_point *confirmed, raft_index commit)
{
    struct divergence *d = n->divergence;
    bool covers = confirmed->index >= n->loaded_index || confirmed->index >= commit;

    if (d->first_heard_ms == 0) {
        d->first_heard_ms = node_now(n);
    }
    if (d->first_state == FIRST_UNCHOSEN && (covers || node_now(n) - d->first_heard_ms >= n->raft.election_timeout)) {
        d->first = *confirmed;
        d->first_state = FIRST_CHOSEN;
    }
    divergence_applied(n);
}

/* ---- on the leader ---- */

/* Copies what is known of each voter, the leader included, and returns their number. */
static unsigned list_voters(const struct node *n, struct witness voters[MAX_MEMBERS])
{
    const struct raft_configuration *conf = &n->raft.configuration;
    unsigned count = 0;

    for (unsigned i = 0; i < conf->n && count < MAX_MEMBERS; i++) {
        raft_id id = conf->servers[i].id;
        const struct witness *w;

        if (conf->servers[i].role != RAFT_VOTER) {
            continue;
        }
        w = id != n->self.id ? MEMBER_RECORD(n->divergence->witnesses, id) : NULL;
        voters[count++] =
            w != NULL ? *w : (struct witness){.id = id, .equal_until = id == n->self.id ? own_index(n) : 0};
    }
    return count;
}

/* Returns the highest index up to which a majority of the voters shares the leader's history. */
static raft_index confirmed_index(const struct witness *voters, unsigned count)
{
    raft_index best = 0;

    for (unsigned i = 0; i < count; i++) {
        unsigned sharing = 0;

        for (unsigned k = 0; k < count; k++) {
            sharing += voters[k].equal_until >= voters[i].equal_until;
        }
        if (sharing > count / 2 && voters[i].equal_until > best) {
            best = voters[i].equal_until;
        }
    }
    return best;
}

struct history_point divergence_confirmed(const struct node *n)
{
    struct witness voters[MAX_MEMBERS];
    unsigned count = list_voters(n, voters);

    return own_point(n, confirmed_index(voters, count));
}

/* Ends the leader's unconfirmed state once a majority has its head. The head does not move while the leader is ready
 * and unconfirmed, and equal versions have equal histories. */
static void confirm(struct node *n)
{
    struct witness voters[MAX_MEMBERS];
    struct head_info head;
    unsigned count, sharing = 0;

    if (!n->unconfirmed || !proposer_ready(n)) {
        return;
    }
    count = list_voters(n, voters);
    store_agreed(n->db->store, &head);
    (void)catalog_mix_heads(n, catalog_position(n), &head.id);

    /* A voter that is stuck cannot reach the head. It is not waited for, unless it is known to differ. */
    for (unsigned i = 0; i < count; i++) {
        const struct witness *w = &voters[i];

        sharing +=
            w->id == n->self.id || vid_equal(&w->last.version, &head.id) || (w->is_stuck && w->differs_from == 0);
    }
    n->unconfirmed = sharing <= count / 2;
    if (!n->unconfirmed) {
        read_index_compared(n);
    }
}

/* Keeps the member's last report, and notices if it has stayed at one index for an election timeout. */
static void note_report(struct node *n, struct witness *w, const struct history_point *theirs)
{
    if (w->last_since_ms == 0 || theirs->index != w->last.index) {
        w->last_since_ms = proposer_ready(n) ? node_now(n) : 0;
    }
    w->last = *theirs;
    w->is_stuck = w->last_since_ms != 0 && node_now(n) - w->last_since_ms >= n->raft.election_timeout;
}

/* Does a majority differ from the leader, and have the same version as `one`? */
static bool has_majority(const struct witness *voters, unsigned count, const struct witness *one)
{
    unsigned sharing = 0;

    for (unsigned i = 0; i < count; i++) {
        sharing += voters[i].differs_from != 0 && vid_equal(&voters[i].newest.version, &one->newest.version);
    }
    return sharing > count / 2;
}

/* Decides whether the leader's history is disputed, and stops the leader if a majority shares another one. */
static void judge(struct node *n)
{
    struct witness voters[MAX_MEMBERS];
    unsigned count = list_voters(n, voters);
    raft_index confirmed = confirmed_index(voters, count);
    bool was_disputed = n->disputed;

    n->disputed = false;
    for (unsigned i = 0; i < count; i++) {
        /* If a majority shares the leader's history beyond the difference, that voter is the one that stops. */
        if (voters[i].differs_from <= confirmed) {
            continue;
        }
        if (!was_disputed && !n->disputed) {
            report(&n->db->report, DUST_CORRUPT,
                "this member and member %llu have different histories at entry %llu. Reads and writes wait until a "
                "majority of the voters has one of them. If this lasts, start the voters that are down",
                (unsigned long long)voters[i].id, (unsigned long long)voters[i].differs_from);
        }
        n->disputed = true;
        replicas_strayed(n);
        if (has_majority(voters, count, &voters[i])) {
            divergence_check(n, &voters[i].newest);
        }
    }
    if (n->disputed != was_disputed) {
        node_request_heartbeat(n);
    }
}

/* On the leader: compares a member's reported version with its own at that index, and updates whether its history is
 * confirmed or disputed. */
void divergence_reported(struct node *n, raft_id from, const struct history_point *theirs)
{
    const struct history_point own = own_point(n, from != n->self.id ? theirs->index : 0);
    const struct vid *ours = own.index != 0 ? &own.version : NULL;
    bool is_witness = ours != NULL || (n->unconfirmed && from != n->self.id);
    struct witness *w = is_witness ? ADD_RECORD(n, n->divergence->witnesses, from) : NULL;
    bool differs = w != NULL && ours != NULL && !vid_equal(ours, &theirs->version);

    /* An unconfirmed leader also keeps reports that it cannot compare, to notice a voter that is stuck. */
    if (w != NULL && n->unconfirmed) {
        note_report(n, w, theirs);
    }
    if (w != NULL && ours != NULL) {
        w->newest = *theirs;
        if (!differs) {
            w->equal_until = theirs->index;
            w->differs_from = 0;
        } else if (w->differs_from == 0) {
            w->differs_from = theirs->index;
        }
    }
    if (differs || n->disputed) {
        judge(n);
    }
    confirm(n);
}
