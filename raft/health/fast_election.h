/* fast_election - start an election early when the leader's process has ended. The rules are at the top of
 * fast_election.c. Event loop thread only. */
#ifndef DUST_RAFT_HEALTH_FAST_ELECTION_H
#define DUST_RAFT_HEALTH_FAST_ELECTION_H

#include <stdint.h>

struct node;

/* Allocate the state. NULL: out of memory. */
struct fast_election *fast_election_new(void);

/* No member gives up on a leader that it has heard from within this time. */
uint64_t fast_election_quiet_ms(const struct node *n);

/* Check the connection to the leader, and campaign if it is this member's time. */
void fast_election_tick(struct node *n);

#endif
