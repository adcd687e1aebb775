/* replica - one database, as a running member replicates it.
 *
 * A member has one identity, one log and one set of peers: that is `struct node` (state.h). Each of its databases has
 * its own history of versions, transactions in flight, write lease, checkpoints and repairs: that is `struct replica`.
 * A function that concerns one database takes the replica, and reaches the member through it.
 *
 * Invariant: the first replica in a node's list is that of `node.db`, and is always there. An added database has a
 * replica only while it is awake (databases/database_cache.c).
 *
 * Everything belongs to the event loop thread, except that any thread may read `node`, `db`, `id` and `is_stale`. */
#ifndef DUST_RAFT_CORE_REPLICA_H
#define DUST_RAFT_CORE_REPLICA_H

#include <raft.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "raft/identity/label.h"
#include "vfs/db/database.h"

struct catalog_row;
struct node;

struct replica {
    struct node *node;
    struct database *db;
    uint64_t id; /* the same on every member; 0 for the first */
    struct replica *next;

    struct catalog_row *row; /* NULL for the first database, and once it has been revoked */
    bool is_revoked;         /* it is out of the list, and stays only for the connections that are still open */
    bool is_stand_in;        /* its file is not at its own path (databases/placement.h) */
    bool is_replaced;        /* its file was deleted or replaced while it had no connection */
    uint64_t misplaced_ms;   /* since when its file is known not to be where it belongs; 0: it is */
    _Atomic bool is_stale;   /* it lacks entries that the member has applied; read_index.c */
    uint64_t locks_shown;    /* named_locks.c */

    struct label *label;  /* of an added database, as it is on disk; else NULL */
    struct vid noted;     /* the version of the database file that the note on disk names */
    raft_id lease_holder; /* on the leader: the member that holds the write lease, or 0; lease_leader.c */

    /* The parts, lowest folder first. They exist for as long as the replica does. */
    struct applier *applier;
    struct checkpointer *checkpointer;
    struct outcome_ring *outcomes;
    struct sequence *sequence; /* it belongs to the proposer */
    struct submit *submit;
    struct lease_leader *lease_leader;
    struct lease_member *lease_member;
    struct repair *repair;
    struct scrub *scrub;
};

#define FOR_EACH_REPLICA(r, n) for (struct replica * (r) = (n)->replicas; (r) != NULL; (r) = (r)->next)

/* NULL: the member has no such database, or it is asleep. */
struct replica *replica_find(const struct node *n, uint64_t id);

/* The note on the database file: in the `member` file for the first database, and in the label for another. */
struct file_note replica_note(const struct replica *r);
void replica_set_note(struct replica *r, const struct file_note *note);

/* Sets it and writes it, durably. After a failure it is as before. */
int replica_save_note(struct replica *r, const struct file_note *note, struct err *e);

/* On the leader: does this member hold the write lease of any database? */
bool replicas_leased_to(const struct node *n, raft_id member);

/* Returns the writer that has held a write lock for longest. Its `grant` is 0 if no database has a writer. */
struct turn_holder replicas_oldest_writer(const struct node *n);

/* What happens to the member happens to all its databases: turn_refuse and database_strayed. */
void replicas_refuse_writes(struct node *n, int code);
void replicas_strayed(struct node *n);

#endif
