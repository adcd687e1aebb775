/* promotion - gives the members that `dust setup` has added their votes, two at a time.
 *
 * A cluster with two voters stops when either fails, which is worse than one. So a new member joins as a standby, and waits.
 *
 *   waiting ──it is the newest ready standby, enough are ready for three voters, and all reach each other──▶ promoting ──▶ voter
 *   waiting ──another has promoted it──▶ voter
 *
 * A file in the data directory says that it waits. That is deleted once it votes, so a later `dust demote` lasts.
 *
 * Failure cases
 *   - The third member never comes, or cannot reach the second: one voter goes on.
 *   - This process dies between the two promotions: there are two voters, until it returns and promotes itself.
 *
 * `first` is the member's first database. */
#ifndef DUST_TOOLS_DUST_PROMOTION_H
#define DUST_TOOLS_DUST_PROMOTION_H

#include <stdbool.h>

#define PROMOTION_VOTERS 3

/* False, with errno. */
bool promotion_request(const char *first);

/* Does the member still wait? */
bool promotion_is_requested(const char *first);

/* For each tick of the host. */
void promotion_tick(const char *first, void (*log)(const char *line));

#endif
