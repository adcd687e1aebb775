/* A member is its id, and may start at another address. Every message names its sender's address, so whoever hears the
 * member sends to the new address at once (core/addresses.h), and the leader then commits it to the configuration.
 *
 *   the member:  moved ──a leader reaches it──▶ led ──the leader commits the address──▶ settled
 *                  └─ until it is led, it asks every address that it knows, those of `join` too, where the members are
 *                     (RPC_LOCATE), and announces itself at each address in the answers
 *
 *   the others:  a new incarnation at a new address ──the old one is silent for an election timeout──▶ accepted
 *                  └──the old one answers a question asked since──▶ the new one is a copy, and is told so
 *
 * Invariants
 *   - Addresses decide only where messages go. Every message names the id that it is for, and votes and entries are
 *     counted by id, so a wrong or outdated address costs time and nothing else.
 *   - An address is taken only from the member's own message, and only from its newest incarnation.
 *   - A follower that has a leader leaves the decision to it, because only the leader hears the old incarnation.
 *
 * Failure cases
 *   - All members move at once: they find each other if their `join` lists lead to a common member.
 *   - A member takes the address of another that has not come back yet: both cannot stand in one configuration, so the
 *     new address is used, but committed only when the other has moved or has been removed.
 *   - The leader changes before the commit: the next one hears the member, and commits the address.
 *   - The leader is of a release that cannot do this: the member stays cut off, and says why. */
#include "raft/membership/move.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "raft/libraft/readdress.h"
#include "raft/membership/change.h"
#include "raft/membership/join.h"

#pragma GCC diagnostic ignored "-Wframe-larger-than=" /* the large frames are on the event loop's stack */

#define SEARCH_TICKS (200u / TICK_MS)
#define COMMIT_TICKS (60u / TICK_MS)
#define LOST_TIMEOUTS                                                                                                  \
    3u /* election timeouts without a leader, after which a member that has not moved searches too                     \
        */
#define WARN_MS 10000u

struct move {
    uint64_t led_ticks; /* when this member last had a leader */
    bool warned;
    bool has_checked_join;
    unsigned join_checks; /* that have waited for a host name */
};

struct move *move_new(void)
{
    return calloc(1, sizeof(struct move));
}

static void send_locate(struct node *n, const char *address, raft_id to, struct locate message)
{
    if (strcmp(address, n->address) != 0) {
        rpc_send(n, address, to, locate_encode(&message));
    }
}

/* ---- hearing a member that has moved ---- */

/* Decides whether to accept a message that may come from a member at a new address. It is held back while the old
 * incarnation may still be running. */
bool move_screen(struct node *n, const struct wire_head *from)
{
    const struct raft_server *s = inside_server(&n->raft, from->from);
    raft_id leader;

    /* Only a new incarnation at a new address is in doubt. */
    if (s == NULL || strcmp(node_address(n, s), from->address) == 0 ||
        STARTS_OF(from->boot) <= STARTS_OF(starts_known(&n->starts, s->id))) {
        return true;
    }
    leader = node_is_led(n) ? node_leader(n, NULL) : 0;
    if (leader != 0 && leader != n->self.id && leader != s->id) {
        return false; /* the leader's status heartbeat will name the incarnation */
    }
    if (addresses_silence_ms(n, s->id) >= n->raft.election_timeout) {
        return true;
    }

    /* The old incarnation was heard lately. If it answers this challenge, the new one is a clone. */
    send_locate(n, node_address(n, s), s->id,
        (struct locate){.step = LOCATE_CHALLENGE,
            .rival = from->boot,
            .addresses = from->address,
            .addresses_len = (uint32_t)strlen(from->address)});
    return false;
}

void move_heard(struct node *n, const struct wire_head *from)
{
    const struct raft_server *s = inside_server(&n->raft, from->from);

    if (s != NULL && addresses_heard(n, s, from->address)) {
        report(&n->db->report, DUST_OK, "member %llu is now at %s", (unsigned long long)s->id, from->address);
    }
}

/* ---- RPC_LOCATE ---- */

/* Takes the next address off the message's list. False: there is none, or it is malformed. */
static bool next_address(const struct node *n, struct locate *m, struct address *out)
{
    const char *comma = m->addresses_len != 0 ? memchr(m->addresses, ',', m->addresses_len) : NULL;
    uint32_t len = comma != NULL ? (uint32_t)(comma - m->addresses) : m->addresses_len;
    char text[ADDRESS_TEXT_MAX];

    if (len == 0 || len >= sizeof text) {
        return false;
    }
    snprintf(text, sizeof text, "%.*s", (int)len, m->addresses);
    m->addresses += len + (comma != NULL);
    m->addresses_len -= len + (comma != NULL);
    return address_parse(text, out, NULL) == DUST_OK &&
           (!n->opt.keys.is_local || out->is_name || address_is_loopback(out));
}

/* Replies to LOCATE_ASK with the present addresses of all members. */
static void answer(struct node *n, const struct wire_head *from)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    char list[MAX_MEMBERS * ADDRESS_TEXT_MAX];
    int len = 0;

    for (unsigned i = 0; i < conf->n && i < MAX_MEMBERS; i++) {
        len += snprintf(
            list + len, sizeof list - (size_t)len, "%s%s", i != 0 ? "," : "", node_address(n, &conf->servers[i]));
    }
    send_locate(n, from->address, from->from,
        (struct locate){.step = LOCATE_ANSWER, .addresses = list, .addresses_len = (uint32_t)len});
}

/* Tells the rival that it is a clone, because the original has answered the challenge. The rival's incarnation has a
 * random part, so this reply was sent after the rival had started. A rival with a lower number is a former incarnation,
 * whose messages were late. */
static void refuse_rival(struct node *n, const struct wire_head *original, struct locate *m)
{
    struct clone_notice notice = {.known_incarnation = STARTS_BOOT(STARTS_OF(m->rival), STARTS_NONCE(original->boot))};
    struct address rival;

    if (original->boot == starts_known(&n->starts, original->from) && m->rival != original->boot &&
        STARTS_OF(m->rival) >= STARTS_OF(original->boot) && next_address(n, m, &rival)) {
        report(&n->db->report, DUST_REFUSED,
            "ignoring a second member %llu at %s: the first is still running at %s. Its state directory was cloned",
            (unsigned long long)original->from, rival.text, original->address);
        rpc_send(n, rival.text, original->from, clone_notice_encode(&notice));
    }
}

/* Handles RPC_LOCATE, with which members find each other after a move, and tell a move from a clone. */
void move_received(struct node *n, const struct wire_head *from, const struct note *note)
{
    struct locate m = locate_decode(note);
    struct address address;

    switch (m.step) {
    case LOCATE_ASK:
        answer(n, from);
        break;
    case LOCATE_ANSWER:
        /* An address is taken only from a member's own message, so this member has to announce itself to each. */
        for (unsigned i = 0; i < MAX_MEMBERS && next_address(n, &m, &address); i++) {
            send_locate(n, address.text, 0, (struct locate){.step = LOCATE_ANNOUNCE});
        }
        break;
    case LOCATE_CHALLENGE:
        m.step = LOCATE_ALIVE;
        send_locate(n, from->address, from->from, m);
        break;
    case LOCATE_ALIVE:
        refuse_rival(n, from, &m);
        break;
    default:
        break; /* an announcement has done its work once its header is read */
    }
}

/* ---- looking for the cluster ---- */

/* Asks where the members are, if this member has moved or has had no leader for a long time. */
static void search(struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    const struct raft_server *self = inside_server(&n->raft, n->self.id);
    uint64_t lost_ms = (n->ticks - n->move->led_ticks) * TICK_MS;
    bool moved = self != NULL && strcmp(self->address, n->address) != 0;
    struct locate ask = {.step = LOCATE_ASK};

    if (!moved && lost_ms < (uint64_t)LOST_TIMEOUTS * n->raft.election_timeout) {
        return;
    }

    /* The others do not know this member's new address, so it has to call them. */
    for (unsigned i = 0; moved && i < conf->n; i++) {
        send_locate(n, node_address(n, &conf->servers[i]), conf->servers[i].id, ask);
    }

    /* The others may have moved too, and the names in `join` may lead to them. */
    for (unsigned i = 0; i < n->opt.n_join; i++) {
        struct address seeds[MAX_MEMBERS];
        unsigned n_seeds = peers_expand(n->peers, n->opt.join[i].text, seeds, MAX_MEMBERS);

        for (unsigned k = 0; k < n_seeds; k++) {
            send_locate(n, seeds[k].text, 0, ask);
        }
    }
    if (moved && lost_ms >= WARN_MS && !n->move->warned) {
        n->move->warned = true;
        report(&n->db->report, DUST_NOLEADER,
            "this member has moved from %s to %s, and no leader has reached it there. If other members have moved too, "
            "give their addresses with join=.",
            self->address, n->address);
    }
}

/* ---- a join that is meant for another cluster ---- */

enum sameness { ADDRESSES_DIFFER, ADDRESSES_UNRESOLVED, ADDRESSES_SAME };

/* Compares two addresses, each of which may have a host name. */
static enum sameness compare_addresses(struct node *n, const char *one, const char *other)
{
    struct address ones[MAX_MEMBERS], others[MAX_MEMBERS];
    unsigned n_ones, n_others;

    if (strcmp(one, other) == 0) {
        return ADDRESSES_SAME;
    }
    n_ones = peers_expand(n->peers, one, ones, MAX_MEMBERS);
    n_others = peers_expand(n->peers, other, others, MAX_MEMBERS);
    for (unsigned i = 0; i < n_ones; i++) {
        for (unsigned k = 0; k < n_others; k++) {
            if (strcmp(ones[i].text, others[k].text) == 0) {
                return ADDRESSES_SAME;
            }
        }
    }
    return n_ones == 0 || n_others == 0 ? ADDRESSES_UNRESOLVED : ADDRESSES_DIFFER;
}

/* Does an address of `join` lead to another member of the configuration? One that leads to this member does not count,
 * unless all do. */
static enum sameness compare_join_with_peers(struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    enum sameness result = ADDRESSES_DIFFER;
    bool names_only_self = true;

    for (unsigned i = 0; i < n->opt.n_join; i++) {
        const char *seed = n->opt.join[i].text;
        enum sameness with_self = compare_addresses(n, seed, n->address);

        names_only_self = names_only_self && with_self == ADDRESSES_SAME;
        if (with_self == ADDRESSES_UNRESOLVED) {
            result = ADDRESSES_UNRESOLVED;
        }
        for (const struct raft_server *s = conf->servers; s < conf->servers + conf->n; s++) {
            enum sameness with_peer =
                s->id != n->self.id ? compare_addresses(n, seed, node_address(n, s)) : ADDRESSES_DIFFER;

            if (with_peer == ADDRESSES_SAME) {
                return ADDRESSES_SAME;
            }
            if (with_peer == ADDRESSES_UNRESOLVED) {
                result = ADDRESSES_UNRESOLVED;
            }
        }
    }
    return names_only_self ? ADDRESSES_SAME : result;
}

/* Warns once if an existing member was told to join, and no address is that of a peer. It waits a while for names. */
static void check_join(struct node *n)
{
    enum sameness sameness = compare_join_with_peers(n);

    n->move->has_checked_join = sameness != ADDRESSES_UNRESOLVED || ++n->move->join_checks > WARN_MS / TICK_MS;
    if (sameness == ADDRESSES_DIFFER) {
        report_warning(&n->db->report,
            "`join` names no other member of this member's cluster, which it stays in. To join another, run `dust "
            "leave` first (%s)",
            n->db->path);
    }
}

/* ---- committing ---- */

/* Fills in the address that each server is to have. Returns whether any differs from the configuration. */
static bool wanted_addresses(struct node *n, const char *wanted[MAX_MEMBERS])
{
    const struct raft_configuration *conf = &n->raft.configuration;
    bool conflict = true, differs = false;

    for (unsigned i = 0; i < conf->n; i++) {
        wanted[i] = node_address(n, &conf->servers[i]);
    }
    while (conflict) { /* each round puts a server back at its committed address, and those are distinct */
        conflict = differs = false;
        for (unsigned i = 0; i < conf->n; i++) {
            for (unsigned k = 0; k < conf->n && strcmp(wanted[i], conf->servers[i].address) != 0; k++) {
                if (k != i && strcmp(wanted[i], wanted[k]) == 0) {
                    wanted[i] = conf->servers[i].address;
                    conflict = true;
                }
            }
            differs = differs || strcmp(wanted[i], conf->servers[i].address) != 0;
        }
    }
    return differs;
}

/* On the leader: proposes a configuration with the members' new addresses, if any has moved. */
static void commit_addresses(struct node *n)
{
    const struct raft_server *before = n->raft.configuration.servers;
    const char *wanted[MAX_MEMBERS];
    struct requester nobody = {0};
    int rv;

    if (n->raft.configuration.n > MAX_MEMBERS || !wanted_addresses(n, wanted)) {
        return;
    }
    if (!change_begin(n, &nobody, CHANGE_MOVE, 0, NULL)) {
        return; /* another change is running, and a later tick tries again */
    }
    rv = readdress(&n->raft, change_raft_request(n), wanted, change_done);
    if (rv != 0) {
        change_not_begun(n, rv, before);
    }
}

void move_tick(struct node *n)
{
    addresses_forget_replaced(n);
    if (!n->running || n->stopping || join_active(n) || node_is_led(n)) {
        n->move->led_ticks = n->ticks;
    } else if (n->ticks % SEARCH_TICKS == 1) {
        search(n);
    }
    if (n->running && !n->stopping && n->opt.mode == NODE_RESUME && !n->move->has_checked_join) {
        check_join(n);
    }
    if (node_is_leader(n) && n->ticks % COMMIT_TICKS == 0) {
        commit_addresses(n);
    }
}
