/* server - the threads that answer the trapped calls of one run of a program.
 *
 * A call may wait for the cluster, so another thread is started whenever all are busy, up to a limit.
 *
 * Only a fatal signal should interrupt a call that has been received. But in kernels without the fix for bug 220291 (2025), a signal
 * just before the answer discards it, and the call is made again. A view answers such a call as it did the first (view.h). A second
 * open, rename or delete could be the program's own, so there the caller is put out of the reach of signals before it is answered.
 *
 * Failure cases
 *   - The caller is killed: its call is carried out or not, and the answer goes nowhere.
 *   - The caller cannot be inspected: see fail_closed.h.
 *   - This process dies: every trapped call fails with ENOSYS, and the program is killed (tools/dust/run/launcher.h).
 *   - No thread can be started: the calls wait for one that is busy. */
#ifndef DUST_TOOLS_VIEW_SERVER_H
#define DUST_TOOLS_VIEW_SERVER_H

#include <signal.h>

#include "tools/dust/run/view/view_table.h"

#define SERVER_SIGNAL SIGRTMAX /* the server's threads take it, to be stopped */

struct server;

/* Takes over the listener. NULL: out of memory or threads. */
struct server *server_start(int listener, struct view_settings settings);

/* Why the program cannot write to one of its databases until it has closed it. NULL is fine. */
enum stuck_cause server_stuck_cause(struct server *s);

/* The program has gone. Waits for the calls that are under way, and closes the views. NULL is fine. */
void server_stop(struct server *s);

#endif
