/* starting - waits until the service runs under dust, and its member has its place in the cluster. It returns exit codes. */
#ifndef DUST_TOOLS_SETUP_STARTING_H
#define DUST_TOOLS_SETUP_STARTING_H

#include "tools/dust/setup/installation.h"

/* Writes the unit's file, and starts the service unless it runs under dust already. It then waits until the application is up, or
 * on another machine than the first, until that is ready to take over. */
int start_service(struct installation *in);

/* A member that has just joined takes the place of a voter that is down. */
int replace_dead_voter(const struct installation *in);

/* Waits for a promotion that is due, and says what the cluster still lacks. */
int report_voters(const struct installation *in);

#endif
