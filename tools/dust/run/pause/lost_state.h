/* lost_state - brings `dust run --data` back after its member's state was deleted, or replaced by a copy.
 *
 *   lost ──the process restarts──▶ waiting ──`dust resume`──▶ the state is set aside ──it restarts──▶ a new member
 *
 * A restart is an exec with the original arguments, so a service manager notices nothing. A variable carries over what
 * the former state knew of the cluster.
 *
 * Invariants
 *   - While it waits, it has no member and creates nothing, because the operator may still be copying.
 *   - A member that had others begins a new cluster only on the operator's word.
 *
 * Failure cases
 *   - The process is killed while it sets the state aside: the state directory moves last, so it waits again.
 *   - The directory cannot be written, as when the service's mount still shows the former one: the process fails, and
 *     its service manager starts it again. */
#ifndef DUST_TOOLS_PAUSE_LOST_STATE_H
#define DUST_TOOLS_PAUSE_LOST_STATE_H

#include "tools/dust/cli/command.h"
#include "tools/dust/common/pause_record.h"

/* Remembers how the process was started. Call it before the environment changes. */
void lost_state_init(char **argv);

/* At the start of `dust run`. It returns EXIT_OK at once unless the state is lost, and otherwise only with a failure. */
int lost_state_await_resume(struct request *r);

/* Has this process set its former state aside in order to join again? */
bool lost_state_has_rejoined(void);

/* Sets what lost_state_restart passes on. */
void lost_state_remember(const char *first, const struct pause_record *record);

/* Any thread, and a signal handler. */
_Noreturn void lost_state_restart(void);

#endif
