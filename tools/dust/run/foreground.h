/* foreground - the process of `dust run`, which stays as an ancestor of its program.
 *
 * It runs the host on a thread (hosting.h), answers the program's trapped calls (tools/dust/run/view/server.h), and holds the named
 * lock (ext/sql/lock_claim.h). A launcher starts and stops the program.
 *
 *   opening ──the members run──▶ the run loop (run_loop.h) ──the program is not to run again──▶ finishing
 *
 * Signals are passed on to a running program, except those that it has got too (stop_signals.h). Without one, SIGTERM,
 * SIGINT and SIGQUIT end this process, within two seconds and the time of a last upload. It exits as the program did, after
 * the member has handed over its leadership and made a checkpoint.
 *
 * Failure cases
 *   - A new member's cluster does not answer for 15 s: the program starts all the same, because the network or the other members
 *     may wait for it. Its first open waits for the join. A supervised program, or one with services, does not start.
 *   - The host's thread is stuck, as in an import without a majority: the last upload is made without it.
 *   - A service crashes this process: the launcher kills the program, and the lock expires. */
#ifndef DUST_TOOLS_RUN_FOREGROUND_H
#define DUST_TOOLS_RUN_FOREGROUND_H

#include "tools/dust/run/launch_plan.h"

/* Opens the members, and runs the program until it is not to run again.
 * The calling process must have one thread. Returns an exit code, unless the program died of a signal. */
int foreground_run(const struct launch_plan *plan);

#endif
