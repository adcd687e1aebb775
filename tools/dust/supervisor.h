/* supervisor - `dust run` with --builtin-sqlite or --lock, which stays as an ancestor of its program.
 *
 * It hosts the members, unless a keeper does that for an archive (tools/run/keeper.h). It answers the program's trapped
 * calls (tools/view/server.h), and holds the named lock (tools/run/holding.h). A guardian starts and stops the program.
 *
 *   opening ──the members run──▶ waiting for the lock ──it is taken──▶ running ──the program has ended──▶ finishing
 *   running ──the lock lapses, is lost or is to move──▶ the program is stopped ──▶ waiting for the lock
 *
 * Signals are passed on to a running program, except those that the terminal has sent to it too. Without one, SIGTERM,
 * SIGINT and SIGQUIT end this process, within two seconds. It exits as the program did, after the member has handed over
 * its leadership and made a checkpoint. */
#ifndef DUST_TOOLS_DUST_SUPERVISOR_H
#define DUST_TOOLS_DUST_SUPERVISOR_H

#include "tools/dust/command.h"
#include "tools/run/guardian.h"

/* The calling process must have one thread. Returns an exit code, unless the program died of a signal. */
int supervise(const struct request *r, struct guarded_program program);

#endif
