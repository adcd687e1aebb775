/* rename_calls - asks the cluster to rename added databases, and waits for this member's files. For SQL threads, like
 * node.h. */
#ifndef DUST_RAFT_NODE_RENAME_CALLS_H
#define DUST_RAFT_NODE_RENAME_CALLS_H

#include <stdint.h>

#include "vfs/util/err.h"

struct node;

struct rename_request {
    const char *from, *to; /* a database, or a directory of them */
    uint64_t id;           /* not 0: `from` has to be this database, or to have it below it */
    uint64_t token;        /* of a named lock that has to be held; 0: none */
    uint32_t timeout_ms;
};

/* *count is the number of databases.
 *
 * DUST_NOTFOUND   the cluster has no such database, and none below that name
 * DUST_EXISTS     a new name is taken
 * DUST_REFUSED    it is about the first database, or the lock is lost
 * DUST_VERSION    the leader runs 0.8.0, and knows of a member that is older
 * DUST_UNKNOWN    the cluster has not answered, and may still rename them
 * DUST_BUSY       also if they are renamed, and the files here have not followed */
int node_rename_databases(struct node *n, const struct rename_request *request, unsigned *count, struct err *e);

#endif
