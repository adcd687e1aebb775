/* rpc - send one of dust's own messages (net/messages.h) to another member. Event loop thread only.
 *
 * Delivery is not guaranteed. A message is dropped silently if the member is stopping, is a clone, or is out of memory,
 * so every protocol built on these functions has to resend. */
#ifndef DUST_RAFT_CORE_RPC_H
#define DUST_RAFT_CORE_RPC_H

#include <raft.h>
#include <stdbool.h>

#include "raft/net/wire.h"

struct node;

/* Fill in the header for any message from this member to member `to`. */
void rpc_header(const struct node *n, raft_id to, struct wire_head *h);

/* Send now. `to` is 0 for a process that is not a member yet. With a NULL or empty address, nothing is sent. */
void rpc_send(struct node *n, const char *address, raft_id to, struct note note);

/* Send together with the next message to that address, or after PEER_SOON_MS if there is none. */
void rpc_send_soon(struct node *n, const char *address, raft_id to, struct note note);

/* If much data is on its way to that address, send this past it. False: nothing was sent. */
bool rpc_send_ahead(struct node *n, const char *address, raft_id to, struct note note);

/* Send it without the entries that were held back for that member, as a member whose log has failed must. */
void rpc_send_alone(struct node *n, const char *address, raft_id to, struct note note);

#endif
