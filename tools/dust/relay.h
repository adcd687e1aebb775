/* relay - the signals and the exit status of a `dust run` that stays (supervisor.h).
 *
 * One thread takes all signals but those of job control. That also works in process 1 of a container.
 *
 *   opening ──relay_opened──▶ no program ──relay_launching──▶ launching ──relay_launched──▶ running ──relay_ended──▶ no program
 *   no program ──relay_finish──▶ finishing
 *
 * A signal that comes while the program is being launched waits until it runs. Main thread only, unless said. */
#ifndef DUST_TOOLS_DUST_RELAY_H
#define DUST_TOOLS_DUST_RELAY_H

#include "tools/run/guardian.h"

/* Call this before any other thread exists. False: the thread cannot be created. */
bool relay_start(const struct guardian *guardian);

/* Until then a signal ends the process at once, because a join can take any time. */
void relay_opened(void);

/* The first signal that has asked for the end, or 0. Any thread. */
int relay_stop_signal(void);

/* Has a SIGHUP come since the last call? The program gets it too. */
bool relay_take_sighup(void);

/* False: such a signal has come, and no program may start. */
bool relay_launching(void);
void relay_launched(void);
void relay_ended(void);

/* Returns the exit code for a status from waitpid. If that is a signal, this process dies of it at the very end. */
int relay_finish(int status);

#endif
