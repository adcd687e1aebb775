#include "raft/membership/contacts.h"

#include <stdio.h>
#include <string.h>

#include "raft/core/rpc.h"
#include "raft/core/state.h"

#pragma GCC diagnostic ignored "-Wframe-larger-than=" /* the large frames are on the event loop's stack */

#define UP_MS 1500u /* for how long a reply counts */
#define GREET_MS 300u
#define KEPT_ROUNDS 30u /* of a contact that is not in `join` */

bool contacts_is_own(const struct node *n, const char *address)
{
    return strcmp(address, n->address) == 0 || strcmp(address, n->self.bind) == 0 || peers_is_self(n->peers, address);
}

/* Finds or creates the contact for an address, and keeps it for another KEPT_ROUNDS. */
struct contact *contacts_add(struct contacts *c, const char *address)
{
    struct contact *unused = NULL;

    if (address[0] == '\0') {
        return NULL;
    }
    for (struct contact *k = c->at; k < c->at + CONTACTS_MAX; k++) {
        if (strcmp(k->address, address) == 0) {
            k->wanted_round = c->round;
            return k;
        }
        if (unused == NULL && k->address[0] == '\0') {
            unused = k;
        }
    }
    if (unused != NULL) {
        *unused = (struct contact){.first_round = c->round, .wanted_round = c->round, .is_v6 = address[0] == '['};
        snprintf(unused->address, sizeof unused->address, "%s", address);
    }
    return unused;
}

/* Adds a contact for each address that join[seed] resolves to. */
static void expand_seed(struct node *n, struct contacts *c, unsigned seed)
{
    struct address found[CONTACTS_MAX];
    const char *text = n->opt.join[seed].text;
    unsigned count = 1;

    found[0] = n->opt.join[seed];
    if (!contacts_is_own(n, text)) {
        count = peers_expand(n->peers, text, found, CONTACTS_MAX);
    }

    /* Members that cannot be probed are counted, because they still raise the majority that a quorum needs. */
    c->unresolved += count == 0;
    for (unsigned i = 0; i < count; i++) {
        struct contact *k = contacts_add(c, found[i].text);

        if (k != NULL) {
            k->seeds |= 1U << seed;
        } else {
            c->overflow++;
        }
    }
}

uint64_t contacts_request(const struct node *n)
{
    return ~n->boot;
}

/* Sends a round of probes to all contacts, and forgets those that are no longer wanted. */
void contacts_probe(struct node *n, struct contacts *c)
{
    struct join_request request = {.request = contacts_request(n),
        .incarnation = n->boot,
        .release = release_own(),
        .address = n->address,
        .address_len = (uint32_t)strlen(n->address)};

    c->round++;

    /* `join` is resolved again in every round, because the addresses behind a name can change. */
    c->unresolved = c->overflow = 0;
    for (unsigned i = 0; i < CONTACTS_MAX; i++) {
        c->at[i].seeds = 0;
    }
    for (unsigned seed = 0; seed < n->opt.n_join; seed++) {
        expand_seed(n, c, seed);
    }
    for (unsigned i = 0; i < CONTACTS_MAX; i++) {
        struct contact *k = &c->at[i];

        if (c->round - k->wanted_round > KEPT_ROUNDS) {
            *k = (struct contact){0};
        }
        if (k->address[0] != '\0') {
            k->is_self = k->is_self || contacts_is_own(n, k->address);
        }
        if (k->address[0] != '\0' && !k->is_self) {
            if (node_now(n) - k->replied_ms >
                GREET_MS) { /* it may have restarted, and not know this address of its own */
                peers_greet(n->peers, k->address);
            }

            /* The reply echoes this tag, which names the round and the contact. Its sender may call itself by another
             * address. */
            rpc_send(n, k->address, 0, probe_encode(&request, c->round * CONTACTS_MAX + i));
        }
    }
}

/* Stores a reply with the contact that its tag names, unless it is outdated or comes from this member itself. */
const struct contact *contacts_replied(
    struct node *n, struct contacts *c, const struct wire_head *from, const struct note *note)
{
    struct probe_reply reply = probe_reply_decode(note);
    struct contact *k = &c->at[reply.tag % CONTACTS_MAX];
    uint64_t round = reply.tag / CONTACTS_MAX;

    /* A reply from before first_round was meant for an earlier contact in the same place. */
    if (reply.request != contacts_request(n) || k->address[0] == '\0' || round < k->first_round ||
        round <= k->reply_round || !address_is_canonical(from->address, true)) {
        return NULL;
    }
    if (from->boot == n->boot && strcmp(from->address, n->address) == 0) {
        k->is_self = true;
        return NULL;
    }
    k->reply = reply;
    k->reply_round = round;
    k->replied_ms = node_now(n);
    snprintf(k->advertised, sizeof k->advertised, "%s", from->address);
    memcpy(k->cluster.b, from->cluster, sizeof k->cluster.b);
    return k;
}

bool contact_is_up(const struct node *n, const struct contact *k)
{
    return !k->is_self && k->replied_ms != 0 && node_now(n) - k->replied_ms < UP_MS;
}

/* Which kind of the seed's addresses counts: that at which more members reply, or else the more numerous one. */
static bool counts_v6(const struct node *n, const struct contacts *c, uint32_t seed_bit)
{
    unsigned weight[2] = {0, 0};

    for (const struct contact *k = c->at; k < c->at + CONTACTS_MAX; k++) {
        if ((k->seeds & seed_bit) != 0) {
            /* One address that replies outweighs any number of silent ones. */
            weight[k->is_v6] += k->is_self || contact_is_up(n, k) ? CONTACTS_MAX + 1 : 1;
        }
    }
    return weight[1] > weight[0];
}

bool contacts_is_listed(const struct node *n, const struct contacts *c, const struct contact *k)
{
    for (uint32_t bit = 1; bit != 0 && bit <= k->seeds; bit <<= 1) {
        if ((k->seeds & bit) != 0 && counts_v6(n, c, bit) == k->is_v6) {
            return true;
        }
    }
    return false;
}
