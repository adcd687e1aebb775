/* Choosing the founder, which is the member that begins the cluster. bootstrap_wait.c takes over once it has.
 *
 * A new member with bootstrap_expect=N probes the addresses in `join`, and whoever probes it. A quorum is N new members
 * with the same N, among them a majority of the members in `join`. The best member that sees a quorum asks for promises
 * with a random ballot. The best is the one with a database, or else the one with the lowest nonce.
 *
 *   waiting ──it is the best, and sees a quorum──▶ candidate ──a quorum has promised──▶ founder
 *     │  ▲◀──────────it no longer is, or restarts──────┘
 *     │  └──that member replies that it has no cluster and another ballot, or another member replies at its address──┐
 *     ├──the best one is a candidate, or a member's cluster is forming──▶ promised ──────────────────────────────────┘
 *     │                                                                      └──that member has a cluster──▶ joining
 *     └──a member's cluster has formed (in any state but founder)──▶ joining, for good
 *
 * A member whose database was recovered or restored needs no quorum, because the others may be lost. It is the founder
 * once GRACE_MS have passed, unless another member has a database, or a cluster with a leader, or is connected but
 * does not reply. Two such members that cannot reach each other each begin a cluster. A plain backup has no origin, so it waits.
 * The same holds if it sees a quorum: emptied members that have met the lost cluster are joining for good, and promise nothing.
 *
 * Invariants
 *   - A promise is on disk before anybody hears of it, and ends only on a reply to a probe that was sent after it.
 *   - A ballot is never used again, so a candidate that has withdrawn cannot count the promises that it had.
 *   - Two quorums of one list have a member in common, which has promised only once. So there is one founder.
 *   - A member with a database promises nothing and joins nobody. It is the founder, or it refuses.
 *
 * Failure cases
 *   - A message is lost: probes are repeated, and each reply carries the whole state.
 *   - Two candidates compete: the worse one withdraws when it sees the better one, which frees its promises.
 *   - A candidate restarts or loses its disk: it replies without its ballot. Until then its promises hold. */
#include "raft/membership/bootstrap.h"

#include <assert.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "raft/membership/bootstrap_impl.h"
#include "raft/membership/join.h"
#include "vfs/format/lineage.h"

#define PROBE_MS 100u
#define GRACE_MS 2000u     /* after the start, for silent members to reply: one may have a cluster or a database */
#define LINGER_MS 2000u    /* a member that refuses goes on replying, so that the others see the reason too */
#define CONFLICT_MS 10000u /* with two databases and no quorum, for the other members to start and see it */

/* The new members that this one sees, itself included. */
struct census {
    unsigned listed;            /* members in `join`, standbys aside */
    unsigned silent;            /* of those */
    const struct contact *mute; /* one of those that is connected, as with another key or while it starts */
    unsigned seen, seen_listed; /* with the same N */
    unsigned promised, promised_listed;
    unsigned with_data;
    const struct contact *best;      /* among the others that have a database or see a quorum; NULL: none */
    const struct contact *forming;   /* one whose cluster is forming */
    const struct contact *dissenter; /* one with another N */
};

struct bootstrap *bootstrap_new(void)
{
    return calloc(1, sizeof(struct bootstrap));
}

/* Returns a random nonce or ballot. It is never 0, which stands for none. */
static uint64_t random_name(void)
{
    uint64_t value;

    randombytes_buf(&value, sizeof value);
    return value | 1U;
}

static bool is_new(const struct node *n)
{
    return n->self.id == 0;
}

static bool has_restored_data(const struct node *n)
{
    return n->opt.has_data && origin_is_restored(&n->opt.origin);
}

/* Replaces the `bootstrap` file, on disk and then in memory. False: the member has failed. */
static bool save(struct node *n, const struct bootstrap_file *file)
{
    struct err e;

    if (bootstrap_file_save(n->db->dir, file, &e) != DUST_OK) {
        n->events->fail(n, &e);
        return false;
    }
    n->bootstrap->file = *file;
    return true;
}

/* Loads the `bootstrap` file, or creates it for a member with bootstrap_expect, and works out whether the cluster is
 * still forming. */
int bootstrap_start(struct node *n, struct err *e)
{
    struct bootstrap *b = n->bootstrap;
    int rv;

    if (b->loaded) {
        return DUST_OK;
    }
    if (abandoned_is_marked(n->db->dir)) {
        return err_set(e, DUST_REFUSED,
            "the join or bootstrap of %s was given up: open it with `bind` and `join` again, or delete %s", n->db->path,
            n->db->dir);
    }
    rv = bootstrap_file_load(n->db->dir, &b->file, e);
    b->has_file = rv == DUST_OK || n->opt.bootstrap_expect != 0;
    if (rv == DUST_NOTFOUND) {
        rv = DUST_OK;
    }

    /* The nonce is kept once it is chosen, because other members' promises name it. */
    if (rv == DUST_OK && n->opt.bootstrap_expect != 0 && b->file.expect != n->opt.bootstrap_expect) {
        if (b->file.nonce == 0) {
            b->file.nonce = random_name();
        }
        b->file.expect = n->opt.bootstrap_expect;
        rv = bootstrap_file_save(n->db->dir, &b->file, e);
    }
    b->loaded = rv == DUST_OK;
    n->forming = b->has_file && !b->file.formed;
    return rv;
}

/* ---- counting ---- */

/* Is `a` the better founder? A member with a database is, and otherwise the one with the lower nonce. */
static bool is_better(const struct probe_reply *a, const struct probe_reply *b)
{
    return a->has_data != b->has_data ? a->has_data : a->nonce < b->nonce;
}

/* Is the same member behind a contact that is counted instead? A listed contact goes before one that is not. */
static bool is_duplicate(const struct node *n, const struct contact *k)
{
    const struct contacts *c = &n->bootstrap->contacts;
    bool listed = contacts_is_listed(n, c, k);

    for (const struct contact *other = c->at; other < c->at + CONTACTS_MAX; other++) {
        if (other != k && contact_is_up(n, other) &&
            (other->reply.nonce == k->reply.nonce || strcmp(other->advertised, k->advertised) == 0) &&
            (contacts_is_listed(n, c, other) == listed ? other < k : !listed)) {
            return true;
        }
    }
    return false;
}

/* Adds one member's last reply to the census. `listed`: it counts as one of the members in `join`. */
static void count_member(const struct bootstrap *b, const struct contact *k, bool listed, struct census *s)
{
    const struct probe_reply *r = &k->reply;
    bool promised = b->ballot != 0 && r->promised == b->ballot;

    s->listed += listed && r->state != PROBE_STANDBY;

    /* Of several members whose cluster is forming, prefer the one that has this member's promise. */
    if (r->state == PROBE_BOOTSTRAPPING && (s->forming == NULL || r->nonce == b->file.founder)) {
        s->forming = k;
    }
    if (r->state != PROBE_NEW) {
        return;
    }
    s->with_data += r->has_data;
    if ((r->has_data || (r->able && r->expect == b->file.expect)) &&
        (s->best == NULL || is_better(r, &s->best->reply))) {
        s->best = k;
    }

    /* Only members with the same N count towards a quorum. */
    if (r->expect != b->file.expect) {
        s->dissenter = k;
        return;
    }
    s->seen++;
    s->seen_listed += listed;
    s->promised += promised;
    s->promised_listed += promised && listed;
}

/* Counts the members by their last replies, each once. This member counts as seen, and as promised to itself. */
static struct census take_census(const struct node *n)
{
    const struct contacts *c = &n->bootstrap->contacts;
    struct census s = {.silent = c->unresolved + c->overflow, .seen = 1, .promised = 1, .with_data = n->opt.has_data};
    bool self_listed = false;

    for (const struct contact *k = c->at; k < c->at + CONTACTS_MAX; k++) {
        if (k->is_self) {
            self_listed = self_listed || k->seeds != 0;
        } else if (!contact_is_up(n, k)) {
            s.silent += contacts_is_listed(n, c, k);
            if (has_restored_data(n) && k->seeds != 0 && n->peers != NULL && peers_connected(n->peers, k->address)) {
                s.mute = k;
            }
        } else if (!is_duplicate(n, k)) {
            count_member(n->bootstrap, k, contacts_is_listed(n, c, k), &s);
        }
    }

    /* A silent address may be a member, so it raises the majority that a quorum needs. */
    s.listed += s.silent + self_listed;
    s.seen_listed += self_listed;
    s.promised_listed += self_listed;
    return s;
}

/* Are these members N or more, with a majority of those in `join` among them? `listed` of them are in `join`. */
static bool is_quorum(const struct bootstrap *b, const struct census *s, unsigned members, unsigned listed)
{
    return members >= b->file.expect && (2 * listed > s->listed || s->listed == 0);
}

/* ---- deciding ---- */

/* Returns what this member replies to a probe. */
static struct probe_reply own_state(const struct node *n)
{
    const struct bootstrap *b = n->bootstrap;

    if (!is_new(n)) {
        return n->forming ? (struct probe_reply){.state = PROBE_BOOTSTRAPPING, .nonce = b->file.nonce}
                          : (struct probe_reply){.state = PROBE_FORMED, .is_leaderless = n->running && !node_is_led(n)};
    }
    return (struct probe_reply){.state = n->opt.standby ? PROBE_STANDBY : PROBE_NEW,
        .nonce = b->has_file ? b->file.nonce : n->boot,
        .expect = b->file.expect,
        .has_data = n->opt.has_data,
        .able = b->able,
        .ballot = b->ballot,
        .promised = b->file.ballot};
}

/* Withdraws this member's candidacy, and has it fail within `ms`. An earlier deadline stays. */
static void refuse_in(struct node *n, uint64_t ms)
{
    struct bootstrap *b = n->bootstrap;

    if (b->refuse_ms == 0 || node_now(n) + ms < b->refuse_ms) {
        b->refuse_ms = node_now(n) + ms;
    }
    b->able = false;
    b->ballot = 0;
}

/* Prepares to fail because several members have a database, with an error that lists them. */
static void refuse_databases(struct node *n)
{
    struct bootstrap *b = n->bootstrap;
    char which[320];

    snprintf(which, sizeof which, "%s", n->opt.has_data ? n->address : "");
    for (const struct contact *k = b->contacts.at; k < b->contacts.at + CONTACTS_MAX; k++) {
        if (contact_is_up(n, k) && k->reply.has_data && !is_duplicate(n, k)) {
            size_t len = strlen(which);

            snprintf(which + len, sizeof which - len, "%s%.120s", len != 0 ? ", " : "", k->advertised);
        }
    }
    err_set(&b->refusal, DUST_REFUSED,
        "cannot form a cluster: several members have a database that is not empty (%s), and a cluster can begin with "
        "only one. Keep one of the databases, move the others away, and start the members again",
        which);
    refuse_in(n, CONFLICT_MS);
}

static void refuse_to_join(struct node *n, const char *member)
{
    err_set(&n->bootstrap->refusal, DUST_REFUSED,
        "%s is not empty, and %s already has a cluster: joining would replace the database's contents. Move the "
        "database away, and start this member again. If its data is newer than the cluster's, stop all members "
        "instead, save their data with `dust recover`, move their files away, and start them all again",
        n->db->path, member);
    n->bootstrap->turned_away = true;
    refuse_in(n, 0);
}

/* Promises to support this contact's ballot, and gives up this member's own. NULL ends the promise. */
static void promise(struct node *n, const struct contact *k)
{
    struct bootstrap *b = n->bootstrap;
    struct bootstrap_file file = b->file;

    assert(k == NULL || !n->opt.has_data);
    assert((k == NULL) == (b->file.founder != 0)); /* one promise ends before the next is made */
    file.founder = k != NULL ? k->reply.nonce : 0;
    file.ballot = k != NULL ? k->reply.ballot : 0;
    snprintf(file.address, sizeof file.address, "%s", k != NULL ? k->advertised : "");
    b->able = false;
    b->ballot = 0;

    /* Only a reply to a later probe may end the promise. */
    b->promise_round = b->contacts.round;
    save(n, &file);
}

bool bootstrap_is_released(const struct bootstrap *b, const struct contact *k)
{
    const struct probe_reply *r = &k->reply;

    if (b->file.founder == 0 || k->reply_round <= b->promise_round || r->state == PROBE_FORMED) {
        return false;
    }

    /* Another member at the candidate's address means that the candidate has lost its disk. */
    if (r->nonce != b->file.founder) {
        return strcmp(k->advertised, b->file.address) == 0;
    }
    return r->state != PROBE_BOOTSTRAPPING && (r->ballot == 0 || r->ballot != b->file.ballot);
}

static void become_founder(struct node *n, const struct census *s)
{
    assert(n->bootstrap->ballot != 0 && n->bootstrap->file.founder == 0); /* it is a candidate */
    report(&n->db->report, DUST_OK, "%u new member%s agreed: this member begins the cluster", s->promised,
        s->promised == 1 ? " has" : "s have");
    n->bootstrap->chosen = true;
    *n->opt.founder = n->self;
    node_set_up(n);
}

static bool has_waited_for_silent(const struct node *n, const struct census *s)
{
    return s->silent == 0 || n->ticks * TICK_MS >= GRACE_MS;
}

/* Should another member be the founder rather than this one? */
static bool yields_to_best(const struct bootstrap *b, const struct census *s, const struct probe_reply *own)
{
    if (s->best == NULL || own->has_data) {
        return false;
    }
    return !b->able || is_better(&s->best->reply, own);
}

/* This member gives up its own ballot, and promises as soon as the other is a candidate with the same N. */
static void support(struct node *n, const struct contact *best)
{
    struct bootstrap *b = n->bootstrap;
    bool is_candidate = best->reply.ballot != 0;

    b->ballot = 0;
    if (is_candidate && best->reply.expect == b->file.expect) {
        promise(n, best);
    }
}

/* Becomes a candidate while this member sees a quorum, and the founder once a quorum has promised. */
static void campaign(struct node *n, const struct census *s)
{
    struct bootstrap *b = n->bootstrap;

    if (!b->able) {
        b->ballot = 0;
    } else if (b->ballot == 0) {
        b->ballot = random_name();
    } else if (is_quorum(b, s, s->promised, s->promised_listed)) {
        become_founder(n, s);
    }
}

/* May this member found a cluster on its restored data, without a quorum? The members of a cluster that is up may be
 * electing a leader, so this waits even if all have replied. */
static bool may_begin_alone(const struct node *n, const struct census *s)
{
    return has_restored_data(n) && s->mute == NULL && n->ticks * TICK_MS >= GRACE_MS;
}

static void begin_alone(struct node *n)
{
    report(&n->db->report, DUST_OK, "this member has recovered or restored data, so it begins the cluster alone");
    n->bootstrap->chosen = true;
    *n->opt.founder = n->self;
    node_set_up(n);
}

/* Takes the next step of the state diagram at the top of this file, from the latest replies. */
static void decide(struct node *n)
{
    struct bootstrap *b = n->bootstrap;
    struct census s = take_census(n);
    struct probe_reply own = own_state(n);
    bool sees_quorum = is_quorum(b, &s, s.seen, s.seen_listed);

    assert(is_new(n) && n->forming && !b->chosen); /* it is neither the founder nor joining */
    if (s.with_data > 1) {
        refuse_databases(n);
    }

    /* Go on replying for a while, so that the others see the conflict too. If a quorum is up, a short while is
     * enough. */
    if (b->refuse_ms != 0) {
        refuse_in(n, sees_quorum ? LINGER_MS : CONFLICT_MS);
        return;
    }
    if (b->file.founder != 0) {
        return; /* this member has promised already */
    }
    b->able = sees_quorum && has_waited_for_silent(n, &s);
    if (s.forming != NULL && n->opt.has_data) {
        refuse_to_join(n, s.forming->advertised);
    } else if (s.forming != NULL) {
        promise(n, s.forming);
    } else if (yields_to_best(b, &s, &own)) {
        support(n, s.best);
    } else if (may_begin_alone(n, &s)) {
        begin_alone(n);
    } else {
        campaign(n, &s);
    }
}

/* Takes the next step in forming the cluster, and sends the next round of probes. */
void bootstrap_tick(struct node *n)
{
    struct bootstrap *b = n->bootstrap;
    bool due = b->probed_ms == 0 || node_now(n) - b->probed_ms >= PROBE_MS;

    if (!b->has_file || b->chosen || n->stopping || n->state == NODE_FAILED) {
        return;
    }
    if (b->refuse_ms != 0 && node_now(n) >= b->refuse_ms) {
        n->events->fail(n, &b->refusal);
    } else if (n->forming && !is_new(n)) {
        bootstrap_wait_tick(n);
    } else if (!is_new(n) && !join_active(n)) {
        /* The member has joined a cluster that had formed, and needs the file no more. A failed removal is repeated. */
        b->has_file = !due || bootstrap_file_remove(n->db->dir, NULL) != DUST_OK;
    } else if (n->forming && due && b->contacts.round != 0) {
        decide(n);
    }
    if (due) {
        b->probed_ms = node_now(n);
    }
    if (due && n->peers != NULL && !b->turned_away && (n->forming || is_new(n))) {
        /* Also probe the member that has the promise, which need not be in `join`. Only its reply can end the
         * promise. */
        contacts_add(&b->contacts, b->file.address);
        contacts_probe(n, &b->contacts);
    }
}

/* ---- joining ---- */

bool bootstrap_may_join(const struct node *n)
{
    return !n->forming && !n->opt.has_data;
}

void bootstrap_ask_to_join(struct node *n, struct note request)
{
    const struct bootstrap *b = n->bootstrap;

    for (const struct contact *k = b->contacts.at; k < b->contacts.at + CONTACTS_MAX && !n->opt.has_data; k++) {
        bool promised = k->reply.state == PROBE_BOOTSTRAPPING && k->reply.nonce == b->file.founder;

        if (contact_is_up(n, k) && (n->forming ? promised : k->reply.state == PROBE_FORMED && k->seeds == 0)) {
            rpc_send(n, k->address, 0, request);
        }
    }
}

/* Words what a new member is waiting for, and what the user can do about it. */
void bootstrap_describe(const struct node *n, char *text, size_t size)
{
    const struct bootstrap *b = n->bootstrap;
    struct census s = take_census(n);
    unsigned expect = (unsigned)b->file.expect;

    if (b->refuse_ms != 0) {
        snprintf(text, size, "%s", b->refusal.text);
    } else if (b->file.founder != 0) {
        snprintf(text, size, "this member has agreed that %s begins the cluster, and waits to be added by it",
            b->file.address);
    } else if (s.mute != NULL) {
        snprintf(text, size,
            "this member has recovered or restored data, but the member at %s does not reply. Check that it has the "
            "same key, or stop it",
            s.mute->address);
    } else if (has_restored_data(n)) {
        snprintf(
            text, size, "this member has recovered or restored data, and begins with it unless another has a cluster");
    } else if (s.dissenter != NULL && s.dissenter->reply.expect != 0) {
        snprintf(text, size,
            "this member has bootstrap_expect=%u, but %s has bootstrap_expect=%u: give all members the same number",
            expect, s.dissenter->advertised, (unsigned)s.dissenter->reply.expect);
    } else if (s.dissenter != NULL) {
        snprintf(text, size, "this member has bootstrap_expect=%u, but %s has none: give all members the same number",
            expect, s.dissenter->advertised);
    } else if (s.seen < expect) {
        snprintf(text, size,
            "only %u of the %u members that bootstrap_expect asks for %s up. Start the others, and check the addresses "
            "in `join` and that all members have the same key",
            s.seen, expect, s.seen == 1 ? "is" : "are");
    } else if (!is_quorum(b, &s, s.seen, s.seen_listed)) {
        snprintf(text, size,
            "only %u of the %u members in `join` %s up, and a new cluster needs a majority of them. Start the others",
            s.seen_listed, s.listed, s.seen_listed == 1 ? "is" : "are");
    } else {
        snprintf(text, size, "the new members have not agreed yet which of them begins the cluster");
    }
}

/* ---- messages ---- */

/* Answers a probe, or puts off a join from outside while the cluster is forming. False: the request is left to
 * admit.c. */
bool bootstrap_request_received(struct node *n, const struct note *note)
{
    struct join_request request = join_request_decode(note);
    struct probe_reply reply = own_state(n);
    char text[ADDRESS_TEXT_MAX] = "";
    struct address address;

    /* A request with a tag is a probe. An ordinary one is left to admit.c, unless it comes from outside a cluster that
     * is forming. */
    if (probe_tag(note) == 0 && (!n->forming || is_new(n) || request.bootstrapping)) {
        return false;
    }
    if (request.address_len == 0 || request.address_len >= sizeof text) {
        return true;
    }
    memcpy(text, request.address, request.address_len);
    if (!address_is_canonical(text, true) || address_parse(text, &address, NULL) != DUST_OK ||
        (n->opt.keys.is_local && !address.is_name && !address_is_loopback(&address))) {
        return true; /* nobody to answer */
    }
    if (probe_tag(note) == 0) { /* it would not know that the cluster may not accept writes yet */
        rpc_send(n, text, 0,
            status_reply_encode(RPC_JOIN_REPLY, request.request, DUST_AGAIN, "the cluster is still forming"));
        return true;
    }

    /* The member that asks may not be in this one's `join`, so probe it in return. */
    if (n->bootstrap->has_file && is_new(n)) {
        contacts_add(&n->bootstrap->contacts, text);
    }
    reply.request = request.request;
    reply.tag = probe_tag(note);
    rpc_send(n, text, 0, probe_reply_encode(&reply));
    return true;
}

/* Gives up bootstrapping because `member` has a cluster. This member joins that, or refuses if it has a database. */
static void cluster_found(struct node *n, const char *member)
{
    struct bootstrap *b = n->bootstrap;
    struct bootstrap_file file = {.nonce = b->file.nonce, .expect = b->file.expect, .formed = true};

    if (n->opt.has_data) {
        refuse_to_join(n, member);
    } else if (!b->file.formed && save(n, &file)) {
        n->forming = b->able = false;
        b->ballot = b->refuse_ms = 0;
    }
}

/* Records a reply to a probe. A new member then stops bootstrapping if a cluster exists, or ends a promise that no
 * longer binds it. */
void bootstrap_reply_received(struct node *n, const struct wire_head *from, const struct note *note)
{
    struct bootstrap *b = n->bootstrap;
    const struct contact *k;

    if (!b->has_file || b->chosen || n->state == NODE_FAILED || note->req != contacts_request(n)) {
        return;
    }
    k = contacts_replied(n, &b->contacts, from, note);
    if (k == NULL || !is_new(n)) {
        return;
    }
    if (has_restored_data(n) && k->reply.is_leaderless && lineage_is_origin(&k->cluster, &n->opt.origin)) {
        return; /* a survivor of the lost cluster */
    }
    if (k->reply.state == PROBE_FORMED) {
        cluster_found(n, k->advertised);
    } else if (bootstrap_is_released(b, k)) {
        promise(n, NULL);
    }
}
