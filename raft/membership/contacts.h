/* contacts - the addresses that a new member probes, and what each has answered last. Event loop thread only.
 *
 * They are the addresses in `join`, where a name stands for all that it resolves to at present, and those that the
 * caller adds. One member can be behind several of them; its replies tell. */
#ifndef DUST_RAFT_MEMBERSHIP_CONTACTS_H
#define DUST_RAFT_MEMBERSHIP_CONTACTS_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/net/probe.h"

#define CONTACTS_MAX 48 /* less than PEERS_MAX */

struct node;

struct contact {
    char address[ADDRESS_TEXT_MAX]; /* empty: the entry is free */
    uint32_t seeds;                 /* bit i: join[i] stands for it */
    bool is_v6;
    bool is_self;
    uint64_t first_round, wanted_round; /* when it was added, and last asked for */
    uint64_t voter_round;               /* since when it is known as a voter's address; bootstrap_wait.c */

    uint64_t replied_ms; /* 0: never */
    uint64_t reply_round;
    struct probe_reply reply;
    char advertised[ADDRESS_TEXT_MAX]; /* the address by which the member there calls itself */
    struct vid cluster;
};

struct contacts {
    struct contact at[CONTACTS_MAX];
    uint64_t round;      /* of probes */
    unsigned unresolved; /* names in `join` that stand for no address */
    unsigned overflow;   /* addresses in `join` for which there is no room */
};

/* Is this the member's own address, as far as the text or an earlier greeting tells? */
bool contacts_is_own(const struct node *n, const char *address);

/* Probe this address too, for the next few seconds. NULL: it is empty, or there is no room. */
struct contact *contacts_add(struct contacts *c, const char *address);

/* Begin a round: resolve `join` again, and probe every contact. */
void contacts_probe(struct node *n, struct contacts *c);

/* The `request` of this incarnation's probes. It differs from that of its requests to join. */
uint64_t contacts_request(const struct node *n);

/* Record an RPC_PROBE_REPLY. Returns its contact, or NULL if the reply is outdated or from this member itself. */
const struct contact *contacts_replied(
    struct node *n, struct contacts *c, const struct wire_head *from, const struct note *note);

/* Has it replied lately? */
bool contact_is_up(const struct node *n, const struct contact *k);

/* Does it count as one of the members in `join`? Of a name with IPv4 and IPv6 addresses, only one kind does. */
bool contacts_is_listed(const struct node *n, const struct contacts *c, const struct contact *k);

#endif
