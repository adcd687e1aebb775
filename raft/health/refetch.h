/* refetch - start a member whose app.db is lost, and fetch all pages from another member. The states are described at
 * the top of refetch.c. Event loop thread only. */
#ifndef DUST_RAFT_HEALTH_REFETCH_H
#define DUST_RAFT_HEALTH_REFETCH_H

struct node;

/* Allocate the state. NULL: out of memory. */
struct refetch *refetch_new(void);

/* While node_options.refetch is set: let node_start return once the pages are here, or fail if none come. */
void refetch_tick(struct node *n);

#endif
