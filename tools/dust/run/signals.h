/* signals - the signals and the exit status of `dust run` (foreground.h).
 *
 * One thread takes all signals but those of job control. That also works in process 1 of a container.
 *
 *   opening ──signals_opened──▶ no program ──signals_launching──▶ launching ──signals_launched──▶ running ──signals_ended──▶ no program
 *   no program ──signals_finish──▶ finishing
 *
 * A signal that comes while the program is being launched waits until it runs.
 *
 * SIGTERM, SIGINT and SIGQUIT ask for the end. SIGWINCH, the stop signal of Apache's images, does so only in process 1, and only
 * once the program has exited with 0 upon it. The signal alone says nothing, because `docker run` also sends it when a window
 * changes size, even to a container without a terminal.
 *
 * Failure cases
 *   - The main thread is stuck when a signal finds no program, or after signals_limit_next_step: 2 s later, the process makes an
 *     archive's last upload and ends.
 *   - SIGWINCH finds no program in process 1: it is ignored, and the log names the remedy.
 *
 * Main thread only, unless said. */
#ifndef DUST_TOOLS_RUN_SIGNALS_H
#define DUST_TOOLS_RUN_SIGNALS_H

#include "tools/dust/run/launcher.h"

/* Call this before any other thread exists. False: the thread cannot be created. */
bool signals_start(const struct launcher *launcher);

/* Until then a signal ends the process at once, because a join can take any time. */
void signals_opened(void);

/* The first signal that has asked for the end, or 0. Any thread. */
int signals_stop_signal(void);

/* When it came, by clock_ms(), and whether another has followed. */
uint64_t signals_stop_ms(void);
bool signals_stop_is_repeated(void);

/* If such a signal has come, the process ends in 2 s, unless this is called again or signals_finish is. No program may be running. */
void signals_limit_next_step(void);

/* Has a SIGHUP come since the last call? The program gets it too, unless it follows a change of dust's files and would kill it. */
bool signals_take_sighup(void);

/* False: such a signal has come, and no program may start. */
bool signals_launching(void);
void signals_launched(pid_t program);
void signals_ended(int status); /* as from waitpid */

/* Ends the process at once, as the program has ended, after an archive's last upload. Any thread. */
_Noreturn void signals_give_up(void);

/* Returns the exit code for a status from waitpid. If that is a signal, this process dies of it at the very end. */
int signals_finish(int status);

#endif
