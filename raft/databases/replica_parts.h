/* replica_parts - allocates a replica with all its parts, and connects it to its database. */
#ifndef DUST_RAFT_DATABASES_REPLICA_PARTS_H
#define DUST_RAFT_DATABASES_REPLICA_PARTS_H

#include <stdint.h>

struct database;
struct node;
struct replica;

/* It is not in the node's list yet. NULL: out of memory. Event loop thread, or before that has started. */
struct replica *replica_create(struct node *n, struct database *db, uint64_t id);

/* Fills in db->rep, through which connections commit and read. */
void replica_connect(struct replica *r);

/* Call it after proposer_let_go, and before the database is closed. NULL is fine. Any thread. */
void replica_destroy(struct replica *r);

#endif
