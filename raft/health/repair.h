/* repair - find corrupt pages and fetch them from another member. The states are described at the top of repair.c.
 * Event loop thread only. */
#ifndef DUST_RAFT_HEALTH_REPAIR_H
#define DUST_RAFT_HEALTH_REPAIR_H

#include <raft.h>
#include <stdbool.h>

struct replica;

/* Allocate the state. NULL: out of memory. */
struct repair *repair_new(void);

/* The libraft instance has been closed, and any transfer with it. */
void repair_reset(struct replica *r);

/* Scrub a few more pages or, if one is corrupt, take the next step to repair it. */
void repair_tick(struct replica *r);

/* May pages be fetched from this member now? */
bool repair_may_ask(const struct replica *r, raft_id id);

/* The member that was asked cannot read the page either. */
void repair_refused(struct replica *r);

/* Is there something to repair, and somebody to ask now? */
bool repair_is_due(const struct replica *r);

#endif
