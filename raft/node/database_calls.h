/* database_calls - what is asked of a running member about its added databases. For SQL threads, like node.h. */
#ifndef DUST_RAFT_NODE_DATABASE_CALLS_H
#define DUST_RAFT_NODE_DATABASE_CALLS_H

#include "raft/databases/import.h"

struct node;

struct node_database {
    struct listing listing; /* of the first database: without a name */
    const char *state;
    char *error; /* may be NULL */
};

/* All databases at one moment, the first one first. */
int node_databases(struct node *n, struct node_database **list, unsigned *count, struct err *e);
void node_databases_free(struct node_database *list, unsigned count);

/* Wakes the database of this name, whose file is `path`, and waits until a connection may use it. It stays awake for a
 * moment. With a hook, a name that the cluster does not have is created from that file.
 *
 * DUST_NOTFOUND   the cluster has no such database, and there is no hook
 * DUST_EXISTS     the cluster has one, and another file is at its path
 * DUST_REPLACED   the only member's file was deleted or replaced, and there is no hook to start over with
 * DUST_NOLEADER   it takes a leader, and there is none */
int node_open_database(struct node *n, const char *name, const char *path, const struct import_hook *hook,
    uint32_t timeout_ms, struct err *e);

/* The files that this database has open are no longer those at its path. A cluster of one gives them up only if
 * the database has no connection. */
void node_reopen_database(struct node *n, uint64_t id, bool is_closed);

/* Drops it on all members, and waits until its file here is set aside. DUST_NOTFOUND. DUST_REFUSED: the token is
 * not 0, and its named lock is lost. */
int node_drop_database(
    struct node *n, const char *name, uint64_t token, uint32_t timeout_ms, uint64_t *id, struct err *e);

/* Waits until every database has the applied entries in its file, and all that are dropped or renamed have
 * left their names. */
void node_settle_databases(struct node *n, uint32_t timeout_ms);

/* The member has left its cluster: makes every added database a plain one. It can be repeated after a failure. */
int node_release_databases(struct node *n, uint32_t timeout_ms, struct err *e);

#endif
