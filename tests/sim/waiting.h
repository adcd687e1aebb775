/* waiting - how long writers wait after one fault that leaves a healthy majority (`--waiting`).
 *
 * The members have the default timeouts, and a flush takes 3 ms. The seed picks the fault, and whether it hits the leader.
 * The fault lasts 15 s, and then the usual checks follow. The clients of the healthy members must never go without a
 * commit for longer than the bound in docs/guarantees.md, and must have half their former rate after 5 s. In one kind all
 * disks are slow, the leader may then change once in ten minutes, and a successor must be found when it dies. */
#ifndef DUST_SIM_WAITING_H
#define DUST_SIM_WAITING_H

#include <stdbool.h>
#include <stdint.h>

#include "tests/sim/world.h"

struct machine;

extern bool waiting_is_measured;

/* Before the cluster is set up; at the start of a seed. */
void waiting_set_up(void);
void waiting_vary(uint64_t seed);

/* The whole run, in a task of no machine. Does not return. */
void waiting_run(void *arg);

/* A client of this machine has had a commit acknowledged. */
void waiting_note_commit(const struct machine *m);

/* In the parent process: collects the seeds' results, and prints the table. */
void waiting_collect(uint64_t seed, const struct result *result);
void waiting_print(void);

#endif
