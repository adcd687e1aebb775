/* With two or three voters, the leader and any other voter are a majority. So the leader tells a follower that waits
 * for a commit how much of the log it has on disk (RPC_LEADER_STORED), and the follower commits that much as soon as
 * its own disk has it too. That saves a round trip: the acknowledgement, and the commit index that answers it.
 *
 *   follower:  nothing known ──a notice from the leader of this term──▶ waiting ──the entries are stored──▶ committed
 *
 * Why it is safe. An entry is committed once a majority has stored it during the term in which it was proposed (Raft,
 * section 5.4.2), whoever knows of that. The follower counts exactly what the leader would count on receiving the
 * acknowledgement.
 *
 * Invariants
 *   - The leader sends a notice only to a voter, and only if its configuration is committed and has at most three
 *     voters. A later configuration comes after the entries that the notice covers.
 *   - The follower uses a notice only in the term of its sender, and only for an entry of that term. That entry and all
 *     before it equal the leader's, by the Log Matching Property.
 *   - A follower may report a commit before the leader knows of it. So linearizable and fresh reads wait for
 *     early_commit_bound, not for the leader's commit index.
 *
 * Failure cases
 *   - A notice is lost or late: the commit index arrives as usual.
 *   - The leader fails after a notice: the entry is on two disks, and every later leader has it.
 *   - The follower has moved to a later term before the entry is stored: it ignores the notice.
 *
 * Members that are less than DISTANT_MS apart get no notices. There a message costs about as much as it saves. The
 * holder of a read lease gets them at any distance, in place of the commit index. */
#include "raft/replication/early_commit.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "raft/net/messages.h"
#include "raft/replication/io.h"

#define VOTERS_MAX 3u

struct recipient {
    raft_id id;
    unsigned until_distant; /* slow round trips still needed; 0: it is distant */
    struct leader_stored told;
};

struct early_commit {
    /* On the leader. */
    struct recipient recipients[MAX_MEMBERS];
    struct leader_stored highest; /* of all notices sent */

    /* On a follower. */
    struct leader_stored notice;
    raft_id leader; /* who sent it */
    char leader_address[ADDRESS_TEXT_MAX];
};

struct early_commit *early_commit_new(void)
{
    return calloc(1, sizeof(struct early_commit));
}

/* A notice of another term says nothing. */
static raft_index index_in_this_term(const struct node *n, struct leader_stored notice)
{
    return notice.term == n->raft.current_term ? notice.index : 0;
}

/* ---- on the leader ---- */

/* The member's record, new if it has none yet. NULL: the table is full. */
static struct recipient *recipient_of(struct node *n, raft_id id)
{
    struct recipient *all = n->early_commit->recipients;

    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        if (all[i].id == id) {
            return &all[i];
        }
    }
    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        if (!node_knows(n, all[i].id)) {
            all[i] = (struct recipient){.id = id, .until_distant = DISTANT_FIRST};
            return &all[i];
        }
    }
    return NULL;
}

void early_commit_round_trip(struct node *n, raft_id id, uint64_t took_ms)
{
    struct recipient *to = recipient_of(n, id);

    if (to != NULL && took_ms + 1 <= DISTANT_MS) {
        to->until_distant = DISTANT_AGAIN;
    } else if (to != NULL && to->until_distant != 0) {
        to->until_distant--;
    }
}

/* Are the leader and this other server a majority of the voters, in a configuration that is committed? */
static bool is_majority_with(const struct node *n, const struct raft_server *other)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    const struct raft_server *self = inside_server(&n->raft, n->self.id);
    unsigned voters = 0;

    for (unsigned i = 0; i < conf->n; i++) {
        voters += conf->servers[i].role == RAFT_VOTER;
    }
    /* After a restart, configuration_uncommitted_index can be trusted only once an entry of this term is committed. */
    return voters <= VOTERS_MAX && self != NULL && other != NULL && other != self && self->role == RAFT_VOTER &&
           other->role == RAFT_VOTER && guard_settled(&n->guard) && n->raft.configuration_uncommitted_index == 0;
}

/* Returns the member's record, or NULL if a notice would not let it commit. */
static struct recipient *voter(struct node *n, raft_id id)
{
    bool may_commit = node_is_leader(n) && !n->disputed && is_majority_with(n, inside_server(&n->raft, id));

    return may_commit ? recipient_of(n, id) : NULL;
}

static struct recipient *distant_voter(struct node *n, raft_id id)
{
    struct recipient *to = voter(n, id);

    return to != NULL && to->until_distant == 0 ? to : NULL;
}

bool early_commit_is_used(struct node *n, raft_id id)
{
    return distant_voter(n, id) != NULL;
}

static void send_notice(struct node *n, struct recipient *to)
{
    struct leader_stored notice = {.term = n->raft.current_term, .index = n->raft.last_stored};

    if (to != NULL && notice.index > index_in_this_term(n, to->told)) {
        assert(node_is_leader(n) && is_majority_with(n, inside_server(&n->raft, to->id)));
        to->told = n->early_commit->highest = notice;
        rpc_send(n, node_address(n, inside_server(&n->raft, to->id)), to->id, leader_stored_encode(&notice));
    }
}

void early_commit_offer(struct node *n, raft_id id)
{
    if (n->raft.last_stored > n->raft.commit_index) {
        send_notice(n, distant_voter(n, id));
    }
}

raft_index early_commit_offer_to_holder(struct node *n, raft_id id)
{
    struct recipient *to = voter(n, id);

    send_notice(n, to);
    return to != NULL ? index_in_this_term(n, to->told) : 0;
}

raft_index early_commit_bound(const struct node *n)
{
    raft_index offered = index_in_this_term(n, n->early_commit->highest);

    return offered > n->raft.commit_index ? offered : n->raft.commit_index;
}

/* ---- on a follower ---- */

void early_commit_received(struct node *n, const struct wire_head *from, const struct note *note)
{
    struct early_commit *c = n->early_commit;
    struct leader_stored notice = leader_stored_decode(note);

    if (n->running && from->from == node_leader(n, NULL) &&
        index_in_this_term(n, notice) > index_in_this_term(n, c->notice)) {
        c->notice = notice;
        c->leader = from->from;
        snprintf(c->leader_address, sizeof c->leader_address, "%s", from->address);
    }
}

/* Commits on a follower what both it and the leader have stored, without waiting for the leader's commit index. libraft
 * is given the empty AppendEntries with which the leader would announce the same commit index. */
void early_commit_poll(struct node *n)
{
    struct early_commit *c = n->early_commit;
    const struct raft *r = &n->raft;
    raft_index offered = index_in_this_term(n, c->notice);
    raft_index index = offered < r->last_stored ? offered : r->last_stored;

    /* Only an entry of the present term can be committed by counting its copies (Raft, section 5.4.2). */
    if (index > r->commit_index && n->running && !n->stopping && !n->self.refused && r->state == RAFT_FOLLOWER &&
        c->leader == node_leader(n, NULL) && inside_term(r, index) == r->current_term) {
        struct raft_message m = {
            .type = RAFT_IO_APPEND_ENTRIES, .server_id = c->leader, .server_address = c->leader_address};

        m.append_entries = (struct raft_append_entries){
            .term = r->current_term, .prev_log_index = index, .prev_log_term = r->current_term, .leader_commit = index};
        io_deliver(n, &m);
    }
}
