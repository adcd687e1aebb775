/* outsiders - tells the log and the doctor of a program that opens a database of `dust run --data` without dust.
 *
 * inotify reports each open of a database's file, however short, but not who made it. dust follows each of its own opens with a
 * sign (vfs/paths/open_sign.h), so an open without one is an outsider's. /proc has its name while it keeps the file open.
 *
 *   even ──an open──▶ owing ──as many signs──▶ even;  owing ──2 s pass──▶ reported, and even
 *
 * Invariants
 *   - No database is opened here, because closing it would release this process's locks.
 *   - Nothing is watched while a pause has handed the databases out.
 *
 * Failure cases. In doubt, nothing is reported.
 *   - The kernel merges equal events that follow each other. So opens that overlap within a few milliseconds count as one, and each sign comes
 *     through two watches, which keeps it apart from the next.
 *   - Events are lost, or the file is replaced: the count begins again.
 *   - Some of the program's own looks give no sign: those with O_PATH on a kernel that reports them, and those that --trap leaves
 *     out. An outsider then needs a name, or must have had the file open for writing.
 *   - The outsider has ended, or is another user's: it is reported without a name.
 *   - There are no more watches, or too many databases: the rest is not watched. */
#ifndef DUST_TOOLS_RUN_OUTSIDERS_H
#define DUST_TOOLS_RUN_OUTSIDERS_H

#include "tools/dust/run/launch_plan.h"

/* Starts the thread that watches, unless it runs already. Both are for the host's thread. */
void outsiders_watch(const struct launch_plan *plan);
void outsiders_stop(void);

#endif
