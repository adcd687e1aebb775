/* replica - one database, as a running member replicates it.
 *
 * A member has one identity, one log and one set of peers: that is `struct node` (state.h). Each of its databases has
 * its own history of versions, transactions in flight, write lease, checkpoints and repairs: that is `struct replica`.
 * A function that concerns one database takes the replica, and reaches the member through it.
 *
 * Invariant: a node always has at least one replica, and the first in its list is that of `node.db`.
 *
 * Everything belongs to the event loop thread, except that any thread may read `node`, `db` and `id`. */
#ifndef DUST_RAFT_CORE_REPLICA_H
#define DUST_RAFT_CORE_REPLICA_H

#include <raft.h>
#include <stdbool.h>
#include <stdint.h>

#include "vfs/db/database.h"

struct node;

struct replica {
    struct node *node;
    struct database *db;
    uint64_t id; /* the same on every member; 0 for the first */
    struct replica *next;

    struct vid noted;     /* the version of the database file that the `member` file on disk names */
    raft_id lease_holder; /* on the leader: the member that holds the write lease, or 0; lease_leader.c */

    /* The parts, lowest folder first. They exist for as long as the replica does. */
    struct applier *applier;
    struct checkpointer *checkpointer;
    struct outcome_ring *outcomes;
    struct sequence *sequence;
    struct submit *submit;
    struct lease_leader *lease_leader;
    struct lease_member *lease_member;
    struct repair *repair;
    struct scrub *scrub;
};

#define FOR_EACH_REPLICA(r, n) for (struct replica * (r) = (n)->replicas; (r) != NULL; (r) = (r)->next)

/* NULL: the member has no such database. */
struct replica *replica_find(const struct node *n, uint64_t id);

/* On the leader: does this member hold the write lease of any database? */
bool replicas_leased_to(const struct node *n, raft_id member);

/* What happens to the member happens to all its databases: turn_refuse, database_caught_up and database_strayed. */
void replicas_refuse_writes(struct node *n, int code);
void replicas_caught_up(struct node *n);
void replicas_strayed(struct node *n);

#endif
