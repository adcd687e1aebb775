/* dispatch - check each message from another member, and pass it to the part that handles it. These are the callbacks
 * of `struct peers_options`; `ctx` is the node. Event loop thread only. */
#ifndef DUST_RAFT_NODE_DISPATCH_H
#define DUST_RAFT_NODE_DISPATCH_H

#include <stddef.h>

#include "vfs/util/err.h"

/* A message has arrived. */
void dispatch_message(void *ctx, void *data, size_t len);

/* A message has arrived that was encrypted for an earlier incarnation: start a handshake with its sender. */
void dispatch_stale(void *ctx, void *data, size_t len);

/* A message could not be decrypted. */
void dispatch_refused(void *ctx, const struct err *why);

#endif
