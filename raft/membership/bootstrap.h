/* bootstrap - how members that all have the same command line form one cluster. The protocol is described at the top of
 * bootstrap.c. Event loop thread only. */
#ifndef DUST_RAFT_MEMBERSHIP_BOOTSTRAP_H
#define DUST_RAFT_MEMBERSHIP_BOOTSTRAP_H

#include <stdbool.h>

#include "raft/net/wire.h"

struct node;

/* Allocate the state. NULL: out of memory. */
struct bootstrap *bootstrap_new(void);

/* At every start: read or create the `bootstrap` file, and set node.forming. DUST_REFUSED: it was abandoned. */
int bootstrap_start(struct node *n, struct err *e);

void bootstrap_tick(struct node *n);

/* May a new member ask the addresses in `join` to add it? */
bool bootstrap_may_join(const struct node *n);

/* Send a request to join to the members with a cluster that this member has found, if it may join them. */
void bootstrap_ask_to_join(struct node *n, struct note request);

/* What a new member is waiting for, unless it may join. */
void bootstrap_describe(const struct node *n, char *text, size_t size);

/* RPC_JOIN has arrived. True: it is dealt with, and the process that asks is not to be added. */
bool bootstrap_request_received(struct node *n, const struct note *note);

/* RPC_PROBE_REPLY has arrived. */
void bootstrap_reply_received(struct node *n, const struct wire_head *from, const struct note *note);

#endif
