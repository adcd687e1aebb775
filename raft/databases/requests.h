/* requests - asks the leader to create or drop a database, and watches the catalog for the result.
 *
 * The leader answers when it has taken the entry for the log, which may still be lost. So the caller waits for the
 * catalog to change, and asks again if it does not. That is safe: a second create of a name has no effect, and a drop
 * names an id.
 *
 * For SQL threads, except requests_received. */
#ifndef DUST_RAFT_DATABASES_REQUESTS_H
#define DUST_RAFT_DATABASES_REQUESTS_H

#include "raft/net/wire.h"
#include "raft/replication/chain.h"
#include "raft/storage/envelope.h"
#include "raft/storage/listing.h"
#include "vfs/util/err.h"

struct node;

/* A copy of a row of the catalog. */
struct row_status {
    struct listing listing;
    bool is_dropped;
    bool awaits_other; /* another member of the cluster has said that it imports a file under this name */
    struct stream stream;
};

/* Has the leader propose this entry. DUST_VERSION: a member runs an older release. DUST_TOOBIG, DUST_NOLEADER. */
int requests_propose(struct node *n, const struct envelope *v, uint32_t timeout_ms, struct err *e);

/* RPC_CATALOG has arrived. Event loop thread only. */
void requests_received(struct node *n, const struct wire_head *from, const struct note *note);

/* Waits at most wait_ms until this member knows a database of this name. DUST_NOTFOUND. */
int requests_find(struct node *n, const char *name, uint32_t wait_ms, struct row_status *out, struct err *e);

/* Waits at most wait_ms until the row has content, is dropped, or has got another chunk than *status says, and updates
 * that. */
int requests_watch(struct node *n, uint32_t wait_ms, struct row_status *status, struct err *e);

#endif
