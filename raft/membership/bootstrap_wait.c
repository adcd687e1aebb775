/* A cluster that was begun with bootstrap_expect=N, until it accepts writes.
 *
 * The founder begins alone, and the others join it one by one. Meanwhile the leader tells nobody that it is ready, and
 * no member lets its open return. So nothing is written, and the cluster can be abandoned without loss.
 *
 *   forming ──as the leader: enough voters have stored a configuration with that many──▶ formed
 *      ├──the leader says that it is ready, or there is a transaction──────────────────▶ formed
 *      ├──the founder has restored databases to add, before anybody may join───────────▶ formed
 *      ├──so many voters have lost their disks that no majority is left──▶ abandoned: it is a new member again
 *      └──another cluster has formed─────────────────────────────────────▶ abandoned
 *
 * Enough voters are a majority of N, and at least three if N is three or more: a cluster of two would not survive the
 * loss of the founder's disk.
 *
 * Invariants
 *   - A member is forming for as long as it has the `bootstrap` file, across restarts.
 *   - A member that abandons its cluster has no transaction. It gets a new id, and so never votes twice.
 *
 * Failure cases
 *   - The founder loses its disk before there are three voters: the others learn it from its replies, and all start
 *     over.
 *   - It loses its disk later: the others elect a leader, which replaces it like any member.
 *   - A member stays down: the others wait for it, or for another new member. */
#include <stdio.h>

#include "raft/core/state.h"
#include "raft/identity/root.h"
#include "raft/membership/bootstrap_impl.h"
#include "raft/membership/join.h"

#define FOUNDER_ID 1
#define SAFE_VOTERS 3U                     /* the fewest that survive the loss of one */
#define PROGRESS_BYTES ((uint64_t)1 << 20) /* more than probes and heartbeats come to in the time that is waited */

static unsigned voters_needed(const struct bootstrap *b)
{
    unsigned expect = (unsigned)b->file.expect, majority = expect / 2 + 1,
             least = expect < SAFE_VOTERS ? expect : SAFE_VOTERS;

    return majority > least ? majority : least;
}

/* On the leader: have enough voters stored the whole log, with a configuration that is committed? The founder counts
 * even if it is down: it has written the configuration. */
static bool has_enough_voters(const struct node *n)
{
    const struct raft *r = &n->raft;
    unsigned count = 0;

    if (!node_is_leader(n) || r->configuration_uncommitted_index != 0) {
        return false;
    }
    for (unsigned i = 0; i < r->configuration.n; i++) {
        const struct raft_server *s = &r->configuration.servers[i];

        count += s->role == RAFT_VOTER &&
                 (s->id == n->self.id || s->id == FOUNDER_ID || inside_match(r, i) >= inside_last_index(r));
    }
    return count >= voters_needed(n->bootstrap);
}

/* Has anything been written to this cluster, as far as the log or the head shows? */
static bool has_transaction(const struct node *n)
{
    struct head_info head;

    for (raft_index i = inside_offset(&n->raft) + 1; i <= inside_last_index(&n->raft); i++) {
        const struct raft_entry *entry = inside_entry(&n->raft, i);

        if (entry != NULL && entry->type == RAFT_COMMAND) {
            return true;
        }
    }
    store_agreed(n->db->store, &head);
    return !vid_none(&head.id) && !vid_equal(&head.id, &n->self.cluster);
}

/* Does a member of another cluster, or of none, reply at this voter's address? A reply from before it was a voter says
 * nothing. */
static bool is_lost(struct node *n, const struct raft_server *voter)
{
    struct contacts *c = &n->bootstrap->contacts;
    struct contact *k = contacts_add(c, node_address(n, voter));

    if (k != NULL && k->voter_round == 0) {
        k->voter_round = c->round + 1;
    }
    return k != NULL && contact_is_up(n, k) && k->reply_round >= k->voter_round &&
           !vid_equal(&k->cluster, &n->self.cluster);
}

/* Have so many voters lost their disks that the rest are no majority? */
static bool has_lost_majority(struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    unsigned voters = 0, lost = 0;

    for (unsigned i = 0; i < conf->n; i++) {
        const struct raft_server *s = &conf->servers[i];

        voters += s->role == RAFT_VOTER;
        lost += s->role == RAFT_VOTER && s->id != n->self.id && is_lost(n, s);
    }
    return lost != 0 && 2 * lost >= voters;
}

/* Why this cluster will never form; NULL: it may. */
static const char *why_hopeless(struct node *n)
{
    const struct bootstrap *b = n->bootstrap;

    for (const struct contact *k = b->contacts.at; k < b->contacts.at + CONTACTS_MAX; k++) {
        if (contact_is_up(n, k) && k->reply.state == PROBE_FORMED && !vid_equal(&k->cluster, &n->self.cluster)) {
            return "another cluster has formed";
        }
        if (contact_is_up(n, k) && n->raft.configuration.n == 0 && bootstrap_is_released(b, k)) {
            return "the member that began it has lost its data";
        }
    }
    return has_lost_majority(n) ? "a member that it depends on has lost its data" : NULL;
}

/* Marks the cluster as abandoned on disk, and fails the member with DUST_AGAIN, so that it starts over. */
static void abandon(struct node *n, const char *why)
{
    struct err e;

    if (abandoned_mark(n->db->dir, &e) == DUST_OK) {
        err_set(&e, DUST_AGAIN, "starting over: the new cluster cannot form, because %s. Nothing was written yet", why);
    }
    n->events->fail(n, &e);
}

/* Ends the forming state, so that the cluster accepts writes and the open can return. */
static void finish(struct node *n)
{
    struct err e;

    if (bootstrap_file_remove(n->db->dir, &e) != DUST_OK) {
        n->events->fail(n, &e);
        return;
    }
    n->bootstrap->has_file = n->forming = false;
    node_request_heartbeat(n);
    if (!join_active(n) && !n->opt.refetch) {
        node_set_up(n);
    }
}

/* Says what the member is waiting for, and fails it at its time limit. The time limit begins again whenever pages are
 * on their way to or from this member. */
static void go_on_waiting(struct node *n)
{
    struct bootstrap *b = n->bootstrap;
    struct peers_stats stats = {0};
    char text[ERR_TEXT_MAX];

    if (n->peers != NULL) {
        peers_stats(n->peers, &stats);
    }
    if (b->moved_ms == 0 || stats.bytes_in + stats.bytes_out - b->moved_bytes >= PROGRESS_BYTES) {
        b->moved_ms = node_now(n);
        b->moved_bytes = stats.bytes_in + stats.bytes_out;
    }
    snprintf(text, sizeof text,
        "the new cluster accepts no writes until it has %u voters. Start all of its members%s%.400s", voters_needed(b),
        n->restart_pending ? "; " : "", n->restart_pending ? n->failure.text : "");
    join_wait(n, node_now(n) - b->moved_ms, text);
}

void bootstrap_wait_tick(struct node *n)
{
    const char *why;

    if (n->running && (n->leader_ready || has_enough_voters(n) || has_transaction(n) ||
                          (n->self.id == FOUNDER_ID && root_awaits_restored(n->db->path)))) {
        finish(n);
    } else if (n->running && (why = why_hopeless(n)) != NULL) {
        abandon(n, why);
    } else {
        go_on_waiting(n);
    }
}
