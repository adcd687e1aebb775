/* requests - asks the leader to create, drop or rename a database, and watches the catalog for the result.
 *
 * The leader answers when it has taken the entry for the log, which may still be lost. So the caller waits for the
 * catalog to change, and asks again if it does not. That is safe: a second create of a name has no effect, a drop
 * names an id, and the leader recognises a rename that it has had (replication/renames.h).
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
    bool is_reserved;  /* a thread of this member is preparing or importing its file */
    bool awaits_other; /* another member of the cluster has said that it imports a file under this name */
    struct stream stream;
};

/* What the leader checks at the end of its log. They travel as num[0] and num[1] of RPC_CATALOG. */
struct request_terms {
    uint64_t token;        /* of a named lock that has to be held; 0: none */
    uint64_t absent_until; /* of a rename: the log up to this index does not have it */
};

/* Has the leader propose this entry. DUST_REFUSED: the lock is lost.
 * DUST_STALE: the leader cannot tell whether it has had this rename. DUST_TOOBIG, DUST_NOLEADER, and the codes of
 * rename_check. */
int requests_propose(
    struct node *n, const struct envelope *v, const struct request_terms *terms, uint32_t timeout_ms, struct err *e);

/* The same for a drop of this database, if it still has that name. */
int requests_propose_drop(struct node *n, const struct listing *l, uint64_t token, uint32_t timeout_ms, struct err *e);

/* RPC_CATALOG has arrived. Event loop thread only. */
void requests_received(struct node *n, const struct wire_head *from, const struct note *note);

/* Waits at most wait_ms until this member knows a database of this name. DUST_NOTFOUND. */
int requests_find(struct node *n, const char *name, uint32_t wait_ms, struct row_status *out, struct err *e);

/* Waits at most wait_ms until the row has content, is dropped, or has got another chunk than *status says, and updates
 * that. */
int requests_watch(struct node *n, uint32_t wait_ms, struct row_status *status, struct err *e);

#endif
