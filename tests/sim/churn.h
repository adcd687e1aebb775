/* churn - machines that come back at another address, or with an empty disk. Nobody runs a command for them. */
#ifndef DUST_SIM_CHURN_H
#define DUST_SIM_CHURN_H

#include <stdbool.h>

struct machine;

/* Give a machine that is down another address, perhaps one that another machine has just left. */
void churn_move(struct machine *m);

/* Can the cluster replace a member by itself? It needs all the others as voters, at committed addresses. */
bool churn_can_lose_disk(void);

/* Does the leader's committed configuration have exactly the machines' members, each at its machine's address? */
bool churn_settled(bool all_voters);

/* The id in the `member` file on this machine's disk; 0: there is none. */
unsigned long long churn_id_on_disk(struct machine *m);

/* At the end, if the last two machines joined as spares: there are three voters, and all others are spares. */
void churn_check_spares(void);

#endif
