/* renames - what a rename does to the catalog, and which ones have been applied lately.
 *
 * A request for a rename says up to which index it is known not to be in the log. The leader takes it only if it remembers
 * all renames since then, and this is none of them. So a request that is repeated has no second effect.
 *
 * Event loop thread only. */
#ifndef DUST_RAFT_REPLICATION_RENAMES_H
#define DUST_RAFT_REPLICATION_RENAMES_H

#include "raft/replication/catalog.h"

/* Allocates the state. NULL: out of memory. */
struct renames *renames_new(void);

/* Applies a committed ENVELOPE_RENAME. False: out of memory, and no name has changed. */
bool renames_apply(struct node *n, raft_index index, const struct envelope *v);

/* The catalog is about to take over the names in this Raft snapshot. False: out of memory. */
bool renames_adopt(struct node *n, raft_index index, const struct descriptor *d);

/* Has the cluster ever had a rename? Then every member supports them. */
bool renames_in_use(const struct node *n);

/* How many databases this entry has renamed; 0 if it is not remembered. */
unsigned renames_count_of(const struct node *n, const struct envelope *v);

/* Are all renames after this index remembered? */
bool renames_are_known_after(const struct node *n, raft_index index);

/* Is this name that of the directory, followed by more? Pure. */
bool name_is_below(const char *name, const char *directory);

#endif
