/* plain_watch - reports a plain SQLite file that has appeared under the patterns, in the log and to the doctor (plain_files.h).
 * Something that dust does not see has written it. It is not imported, because its writer may still have it open.
 *
 * One sweep (sweep.h) has the directories below the patterns, and reads those that have changed. Another has the files in them
 * whose names match and that are not replicated. So a replicated database costs nothing while its directory stays as it is.
 *
 *   other ──it is a whole database, and has no note (pending.h)──▶ plain ──3 s pass, and no import runs──▶ reported
 *   any ──it is imported or deleted──▶ forgotten;  plain or reported ──it is no database any more──▶ other
 *
 * Invariant: a file is opened only if it was no member's a moment ago, because closing it releases this process's locks.
 *
 * Failure cases
 *   - Another process imports many files in turn: the 3 s begin again with each, for a minute at most.
 *   - The list for the doctor is lost or cannot be written: each round tries again.
 *   - The plan has no member, so files are imported only when they are opened: one counts only if it changes.
 *
 * A process has one watch, which one thread drives. */
#ifndef DUST_TOOLS_RUN_PLAIN_WATCH_H
#define DUST_TOOLS_RUN_PLAIN_WATCH_H

#include "tools/run/launch_plan.h"

/* Call it before the program starts, and before any fork. */
void plain_watch_init(const struct launch_plan *plan);

/* Call both several times a second. The first is for the host of the member at `path`, and does nothing unless that is the plan's
 * member. The second does nothing unless the plan has none. */
void plain_watch_tick_in_host(const struct launch_plan *plan, const char *path);
void plain_watch_tick_without_member(const struct launch_plan *plan);

/* The program has ended: logs at once the plain files that were written since its start. It looks for a fifth of a second at most. */
void plain_watch_finish(void);

#endif
