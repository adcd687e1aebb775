/* scrub - read all of app.db from time to time, to find corrupt pages that no query reads. Event loop thread only. */
#ifndef DUST_RAFT_HEALTH_SCRUB_H
#define DUST_RAFT_HEALTH_SCRUB_H

struct replica;

/* Allocates the state. NULL: out of memory. */
struct scrub *scrub_new(void);

/* Starts the next step if one is due. A corrupt page is reported with database_found_damage. */
void scrub_tick(struct replica *r);

#endif
