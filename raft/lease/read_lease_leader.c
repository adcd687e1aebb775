/* The leader's part in read leases; read_lease_member.c describes the whole. The leader records who may hold one, and
 * tells each member with writers the least index that the other holders show. If there are none, it names the end of its
 * log. That notice travels with the commit index, so it costs no round trip.
 *
 *   no holder ──a request is accepted, or this leader is new──▶ holder
 *   holder ──READ_LEASE_OVER_MS pass, or it reports a release──▶ no holder
 *
 * A request is refused while its member would slow the writers:
 *
 *   behind   It does not show what was committed LATE_TICKS ago.
 *   slow     Writers have spent more than a quarter of their time on long waits for it. A wait is long if it takes much
 *            more time than the majority took to commit. Or the member has fallen behind repeatedly as a holder, and is
 *            barred for a time that doubles.
 *
 * Invariants
 *   - A lease ends before its record, because it counts from the sending of the request, and the record from the arrival.
 *   - An earlier leader's lease was requested before this election, so a new leader's records cover it.
 *   - A grant's index includes all that writers were told while its member did not count as a holder.
 *
 * Failure cases
 *   - A holder is killed, paused or cut off, or its disk hangs: commits wait once, until its record ends. A closed connection proves
 *     nothing, because the member's client processes may still be reading.
 *   - A new leader cannot reach a member: commits wait once, because the member may hold a lease from the earlier leader.
 *   - A holder is removed from the cluster: its record runs out, and a new leader makes one for it.
 *   - Messages are reordered: a release ends only the requests that it names. */
#include "raft/lease/read_lease_leader.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "raft/core/jobs.h"
#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "raft/lease/read_lease_member.h"
#include "raft/replication/early_commit.h"
#include "raft/replication/proposer.h"
#include "raft/replication/read_index.h"
#include "raft/replication/replicate.h"
#include "vfs/store/read_lease.h"
#include "vfs/util/bug.h"

#define MAX_RECORDS (2 * MAX_MEMBERS) /* with those of removed members */
#define LATE_TICKS 10U
#define PROMPT_COMMITS 2U     /* an entry is shown promptly within this many times its commit's duration, */
#define PROMPT_US 5000U       /* and this much more */
#define TOLERATED_SHARE 4U    /* long waits may take one part in so many of the writers' time */
#define EXCESS_MAX_US 500000U /* beyond that share; then the member is slow until it has no excess left */
#define PAUSE_MAX_US 50000U   /* a longer pause between commits is not the writers' time */
#define FORGIVE_MS 10000U
#define BAR_LEAST_MS 125U
#define BAR_MOST_MS 30000U

/* One entry at a time is timed for each member. */
struct sample {
    raft_index index; /* 0: none */
    uint64_t proposed_us, committed_us;
};

/* Times are by clock_ms(). */
struct record {
    raft_id id;
    uint64_t incarnation;
    uint64_t holds_until_ms, wants_until_ms;
    uint64_t accepted, released; /* the newest such requests */
    raft_index shown;
    raft_index least_grant;

    struct sample sample;
    uint64_t judged_us; /* when the last sample ended */
    uint64_t excess_us; /* of the long waits, over their tolerated share */
    bool is_slow, is_late;
    uint64_t long_wait_ms, barred_until_ms, next_bar_ms;

    bool expects_writer;
    raft_index awaited, told;
};

struct read_lease_leader {
    unsigned n_members;        /* at the last poll. These two outlast the term */
    uint64_t removed_until_ms; /* until then, a member that was removed may hold a lease */
    raft_term term;
    raft_index highest_told;
    raft_index polled_last; /* the end of the log at the last poll */
    raft_index commit_at_tick[LATE_TICKS];
    raft_index overdue; /* a member that shows less is behind */
    unsigned n_records;
    struct record records[MAX_RECORDS];
};

#define FOR_EACH_RECORD(h, l) for (struct record * (h) = (l)->records; (h) < (l)->records + (l)->n_records; (h)++)

struct read_lease_leader *read_lease_leader_new(void)
{
    return calloc(1, sizeof(struct read_lease_leader));
}

/* ---- records ---- */

static bool is_holder(const struct record *h, uint64_t now)
{
    return now < h->holds_until_ms;
}

/* Returns the leader's state, which begins afresh in each term. */
static struct read_lease_leader *state_in_this_term(struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    struct read_lease_leader *l = n->read_lease_leader;
    uint64_t removed_until_ms;

    assert(node_is_leader(n));
    if (l->term == n->raft.current_term) {
        return l;
    }
    removed_until_ms = l->removed_until_ms;
    memset(l, 0, sizeof *l);
    l->term = n->raft.current_term;
    l->n_members = conf->n;
    l->removed_until_ms = removed_until_ms;
    l->records[l->n_records++].holds_until_ms = removed_until_ms; /* its id is no member's */

    /* Any member may still hold a lease from the previous leader, so all count as holders at first. */
    for (unsigned i = 0; i < conf->n && i < MAX_MEMBERS && !BUG(SUCCESSOR); i++) {
        struct record *h = &l->records[l->n_records++];

        h->id = conf->servers[i].id;
        h->holds_until_ms = clock_ms() + READ_LEASE_OVER_MS;
    }
    return l;
}

/* Returns the member's record, which is new if it had none. NULL: this member does not lead, or the id is no
 * member's. */
static struct record *record_of(struct node *n, raft_id id)
{
    struct read_lease_leader *l;
    struct record *unused = NULL;

    if (!node_is_leader(n) || n->stopping || !node_knows(n, id)) {
        return NULL;
    }
    l = state_in_this_term(n);
    FOR_EACH_RECORD (h, l) {
        if (h->id == id) {
            return h;
        }
        if (!node_knows(n, h->id) && !is_holder(h, clock_ms())) {
            unused = h;
        }
    }
    if (unused == NULL && l->n_records < MAX_RECORDS) {
        unused = &l->records[l->n_records++];
    }
    if (unused != NULL) {
        *unused = (struct record){.id = id};
    }
    return unused;
}

/* Returns the least index that the holders other than `id` show, or UINT64_MAX if there are none. */
static raft_index shown_by_others(struct read_lease_leader *l, raft_id id, uint64_t now)
{
    raft_index least = UINT64_MAX;

    FOR_EACH_RECORD (h, l) {
        if (h->id != id && is_holder(h, now) && h->shown < least) {
            least = h->shown;
        }
    }
    return least;
}

raft_index read_lease_leader_visible(struct node *n)
{
    return shown_by_others(state_in_this_term(n), n->self.id, clock_ms());
}

/* ---- members that would slow the writers ---- */

static uint64_t at_most(uint64_t value, uint64_t limit)
{
    return value < limit ? value : limit;
}

/* Updates whether the member counts as slow. The member has just shown the sampled entry. Samples follow each other, so
 * together they cover the writers' time. */
static void judge_sample(struct node *n, struct record *h, uint64_t now_us)
{
    const struct sample *s = &h->sample;
    uint64_t commit_us = s->committed_us - s->proposed_us;
    uint64_t wait_us = at_most(now_us - s->committed_us, (uint64_t)READ_LEASE_OVER_MS * 1000);
    uint64_t pause_us = at_most(s->proposed_us - h->judged_us, PAUSE_MAX_US);
    uint64_t tolerated_us = (pause_us + commit_us + wait_us) / TOLERATED_SHARE;

    h->judged_us = now_us;

    /* The excess is a leaky bucket: long waits fill it, and the tolerated share of the writers' time drains it. */
    if (wait_us > PROMPT_COMMITS * commit_us + PROMPT_US) {
        h->excess_us += wait_us;
        h->long_wait_ms = now_us / 1000;
    }
    h->excess_us -= at_most(tolerated_us, h->excess_us);
    h->excess_us = at_most(h->excess_us, EXCESS_MAX_US);

    /* The two thresholds lie apart, so that the lease does not come and go. */
    if (h->excess_us == EXCESS_MAX_US && !h->is_slow) {
        h->is_slow = true;
        metrics_add(&n->db->metrics, METRIC_READ_LEASE_STALLS, 1);
    } else if (h->excess_us == 0) {
        h->is_slow = false;
    }
}

/* Follows one entry at a time from its proposal, through its commit, until the member shows it. */
static void time_entries(struct node *n, struct record *h, uint64_t now_us)
{
    struct sample *s = &h->sample;
    raft_index last = inside_last_index(&n->raft);

    if (s->index != 0 && s->committed_us == 0 && n->raft.commit_index >= s->index) {
        s->committed_us = now_us;
    }
    if (s->committed_us != 0 && h->shown >= s->index) {
        judge_sample(n, h, now_us);
        *s = (struct sample){.index = 0};
    }
    if (s->index == 0 && last > n->read_lease_leader->polled_last) {
        *s = (struct sample){.index = last, .proposed_us = now_us};
    }
}

/* Bars a holder that has fallen behind. The first time is free, and the bar doubles with each time that follows
 * soon. */
static void note_stall(struct node *n, struct record *h, uint64_t now)
{
    uint64_t bar_ms = now - h->barred_until_ms < FORGIVE_MS ? h->next_bar_ms : 0;

    metrics_add(&n->db->metrics, METRIC_READ_LEASE_STALLS, 1);
    h->barred_until_ms = now + (bar_ms < BAR_MOST_MS ? bar_ms : BAR_MOST_MS);
    h->next_bar_ms = bar_ms == 0 ? BAR_LEAST_MS : 2 * (h->barred_until_ms - now);
}

/* Finds the holders that have fallen behind, and forgives those that were slow long ago. */
void read_lease_leader_tick(struct node *n)
{
    struct read_lease_leader *l = node_is_leader(n) && !n->stopping ? state_in_this_term(n) : NULL;
    uint64_t now = clock_ms();

    if (l == NULL) {
        return;
    }

    /* The ring holds the commit index of the last LATE_TICKS ticks, and this slot is the oldest. */
    l->overdue = l->commit_at_tick[n->ticks % LATE_TICKS];
    l->commit_at_tick[n->ticks % LATE_TICKS] = n->raft.commit_index;
    FOR_EACH_RECORD (h, l) {
        bool was_late = h->is_late;

        h->is_late = is_holder(h, now) && h->id != 0 && h->shown < l->overdue;
        if (h->is_late && !was_late) {
            note_stall(n, h, now);
        }

        /* The excess drains only while there are commits, so it is also forgiven with time. */
        if (now - h->long_wait_ms >= FORGIVE_MS) {
            h->excess_us = 0;
            h->is_slow = false;
        }
    }
}

/* ---- requests ---- */

static void answer(struct node *n, raft_id id, uint64_t request, enum read_lease_state state, raft_index index)
{
    struct read_lease_answer a = {.term = n->raft.current_term, .request = request, .state = state, .index = index};

    if (id == n->self.id) {
        read_lease_member_told(n, &a);
        jobs_look_again(n);
    } else {
        rpc_send(n, node_address(n, inside_server(&n->raft, id)), id, read_lease_answer_encode(&a));
    }
}

/* Returns READ_LEASE_HELD if the member may have a lease, and otherwise the reason for the refusal. */
static enum read_lease_state judge_request(const struct node *n, const struct record *h, uint64_t now)
{
    if (h->is_slow || now < h->barred_until_ms) {
        return READ_LEASE_SLOW;
    }
    return h->shown < n->read_lease_leader->overdue ? READ_LEASE_BEHIND : READ_LEASE_HELD;
}

/* Refuses a request for a lease, or accepts it and starts the ReadIndex round that will grant it. */
static void handle_request(struct node *n, struct record *h, uint64_t request, uint64_t now)
{
    enum read_lease_state state = judge_request(n, h, now);

    if (state != READ_LEASE_HELD) {
        answer(n, h->id, request, state, early_commit_bound(n));
        return;
    }

    /* The member counts as a holder from now on, so that commits during the round wait for it too. */
    h->accepted = request;
    h->holds_until_ms = now + READ_LEASE_OVER_MS;
    read_index_confirm_lease(n, h->id, request);
}

void read_lease_leader_confirmed(struct node *n, raft_id id, uint64_t request, raft_index index)
{
    const struct record *h = record_of(n, id);

    if (h != NULL && is_holder(h, clock_ms())) {
        answer(n, id, request, READ_LEASE_HELD, index > h->least_grant ? index : h->least_grant);
    }
}

/* Updates a member's record from its report, and handles the release or the request for a lease that comes with it. */
void read_lease_leader_reported(
    struct node *n, raft_id id, uint64_t incarnation, const struct read_lease_report *report)
{
    struct record *h = report->term == n->raft.current_term ? record_of(n, id) : NULL;
    uint64_t now = clock_ms();

    if (h == NULL) {
        return;
    }

    /* The member has restarted, and its lease has ended with its process. */
    if (h->incarnation != incarnation && h->incarnation != 0) {
        *h = (struct record){.id = id};
    }

    /* Writers have not waited for this member, so its next grant has to include all that they were told. */
    if (!is_holder(h, now)) {
        h->least_grant = n->read_lease_leader->highest_told;
        h->shown = 0;
    }
    h->incarnation = incarnation;
    h->shown = report->shown > h->shown ? report->shown : h->shown;
    h->released = report->released > h->released ? report->released : h->released;
    h->wants_until_ms = report->wants ? now + READ_LEASE_OVER_MS : 0;

    /* A late release must not end a lease that was requested after it. */
    if (!report->is_held && report->released >= h->accepted) {
        h->holds_until_ms = 0;
    }
    if (report->request > h->released && report->request > h->accepted) {
        handle_request(n, h, report->request, now);
    }

    /* The member's writers are still waiting, so the last notice may be lost. Send it again. */
    if (report->has_writers && id != n->self.id) {
        h->expects_writer = true;
        h->told = 0;
    }
}

/* ---- writers on other members ---- */

void read_lease_leader_expect_writer(struct node *n, raft_id id)
{
    struct record *h = record_of(n, id);

    if (h != NULL) {
        h->expects_writer = true;
    }
}

/* Tells a member with waiting writers how much of the log the other holders show, if that is news. */
static void tell_writers(struct node *n, struct record *h, uint64_t now)
{
    struct read_lease_leader *l = n->read_lease_leader;
    const struct raft_server *member = inside_server(&n->raft, h->id);
    raft_index visible = shown_by_others(l, h->id, now);
    struct read_lease_answer notice = {.term = l->term, .index = visible < h->awaited ? visible : h->awaited};

    if (member == NULL || notice.index <= h->told) {
        return;
    }
    h->told = notice.index;
    if (h->told > l->highest_told) {
        l->highest_told = h->told;
    }

    /* Without other holders the writers wait only for the commit index, so the notice can travel with that. */
    if (visible == UINT64_MAX) {
        rpc_send_soon(n, node_address(n, member), h->id, read_lease_answer_encode(&notice));
    } else {
        rpc_send(n, node_address(n, member), h->id, read_lease_answer_encode(&notice));
    }
}

/* Sends a holder the entries, and the means to commit them, without delay, because every commit waits for it. */
static void send_entries_promptly(struct node *n, raft_id id)
{
    replicate_wanted(n, id, inside_last_index(&n->raft) + 1);
    replicate_has_notice(n, id, early_commit_offer_to_holder(n, id));
}

/* Every member notes a removal, because it may be the next leader. */
static void note_removal(struct node *n)
{
    struct read_lease_leader *l = n->read_lease_leader;

    if (n->raft.configuration.n < l->n_members) {
        l->removed_until_ms = clock_ms() + READ_LEASE_OVER_MS;
    }
    l->n_members = n->raft.configuration.n;
}

/* Tells waiting writers what the holders show, and hurries new entries to the members that want a lease. */
void read_lease_leader_poll(struct node *n)
{
    struct read_lease_leader *l;
    uint64_t now_us;

    note_removal(n);
    if (!node_is_leader(n) || n->stopping) {
        return;
    }
    l = state_in_this_term(n);
    now_us = clock_us();
    FOR_EACH_RECORD (h, l) {
        /* While the proposer holds a batch, the writer's entry may not be in the log yet. So look again next time. */
        if (h->expects_writer) {
            h->awaited = inside_last_index(&n->raft);
            h->expects_writer = proposer_has_batch(n);
        }
        if (h->told < h->awaited) {
            tell_writers(n, h, now_us / 1000);
        }

        /* A member that wants a lease is timed even while it is refused, so that it can stop counting as slow. */
        if (now_us / 1000 >= h->wants_until_ms || !node_knows(n, h->id)) {
            h->sample = (struct sample){.index = 0};
            continue;
        }
        time_entries(n, h, now_us);
        if (h->id != n->self.id) {
            send_entries_promptly(n, h->id);
        }
    }
    l->polled_last = inside_last_index(&n->raft);
}
