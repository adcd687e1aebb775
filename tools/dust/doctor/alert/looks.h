/* looks - examines the member again and again, each time in a new `dust doctor` with this process's own arguments.
 *
 * The doctor opens databases, ends its process at a deadline, and frees little. So the watcher leaves it to a child, which a thread
 * waits for.
 *
 * Failure cases
 *   - The child fails or takes too long: that is the look's one finding.
 *   - The member's host process ends during a look: the child ends at once, before it would take the member over. There is no look.
 *   - The watcher ends: so does the child. */
#ifndef DUST_TOOLS_ALERT_LOOKS_H
#define DUST_TOOLS_ALERT_LOOKS_H

#include "tools/dust/cli/command.h"
#include "tools/dust/doctor/alert/problems.h"

/* It is set in the child. */
#define ALERT_LOOK_VARIABLE "LIBDUST_ALERT_LOOK"

/* Returns an exit code. */
int looks_start(void);

/* Gives the newest look, if there has been one since the last call. */
bool looks_take(struct look *out);

/* Is the child. `found` has what the caller has found already, and is freed. Returns an exit code. */
int looks_print_one(struct request *r, struct findings found);

#endif
