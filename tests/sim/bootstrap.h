/* bootstrap - the first part of a seed in which no cluster is set up beforehand: it forms by bootstrap_expect. */
#ifndef DUST_SIM_BOOTSTRAP_H
#define DUST_SIM_BOOTSTRAP_H

/* For a task on no machine. Returns when all machines are members of one cluster that has the clients' tables, and the
 * history has begun. */
void bootstrap_run(void);

#endif
