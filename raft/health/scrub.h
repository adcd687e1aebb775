/* scrub - read all of app.db from time to time, to find corrupt pages that no query reads. Event loop thread only. */
#ifndef DUST_RAFT_HEALTH_SCRUB_H
#define DUST_RAFT_HEALTH_SCRUB_H

#include <stdbool.h>

struct replica;

/* Allocates the state. NULL: out of memory. */
struct scrub *scrub_new(void);

/* Starts the next step if one is due. A corrupt page is reported with database_found_damage. */
void scrub_tick(struct replica *r);

/* Is a step in the thread pool? */
bool scrub_is_running(const struct replica *r);

/* Has a round ended since the last call, or is none due? */
bool scrub_round_is_over(struct replica *r);

#endif
