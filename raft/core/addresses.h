/* addresses - where each member is now, and when it was last heard.
 *
 * The configuration in the log lags behind when a member moves: the leader has to reach a majority before it can commit
 * the new address. Until then the address that the member itself has given takes precedence. That is kept in memory
 * only; membership/move.c fills it in. Event loop thread only. */
#ifndef DUST_RAFT_CORE_ADDRESSES_H
#define DUST_RAFT_CORE_ADDRESSES_H

#include "raft/libraft/api.h"

struct node;

/* Allocate the state. NULL: out of memory. */
struct addresses *addresses_new(void);

/* Where to reach a server of the configuration. Valid until the next message is dispatched or libraft is called. */
const char *node_address(const struct node *n, const struct raft_server *server);

/* A message from this server was accepted. Returns whether `address` was news. */
bool addresses_heard(struct node *n, const struct raft_server *server, const char *address);

/* Forgets what the configuration has overtaken, so that it does not count again if a member moves back. */
void addresses_forget_replaced(struct node *n);

/* Milliseconds since a message from this member was last accepted, whatever its address; UINT64_MAX: never. */
uint64_t addresses_silence_ms(const struct node *n, raft_id id);

/* Milliseconds since this server's address last gave a sign of life, or -1. If another member has taken that address, only
 * the server's own messages count. */
int64_t addresses_last_heard_ms(const struct node *n, const struct raft_server *server);

#endif
