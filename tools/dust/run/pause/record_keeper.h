/* record_keeper - keeps the record outside the directory current while `dust run --data` runs (tools/dust/common/put_back.h).
 *
 *   off ──the member starts──▶ keeping ──the directory is replaced──▶ off
 *
 * Invariants
 *   - No record of a former member outlasts the start of this one.
 *   - A new cluster may go on in the archive only if the recorded one began on this machine, or an archive has accepted it here, and none
 *     has refused it since. So a copy on a staging machine never takes the archive over.
 *
 * Failure cases
 *   - There is no folder for it: only the serial in the state directory is raised.
 *   - A record cannot be written: the older one stays true, and the next look tries again.
 *   - The directory is paused: the operator may be copying it, so the serial is raised only at the stop.
 *
 * One thread at a time. */
#ifndef DUST_TOOLS_PAUSE_RECORD_KEEPER_H
#define DUST_TOOLS_PAUSE_RECORD_KEEPER_H

#include <sqlite3.h>
#include <stdbool.h>

/* Once the member runs. `first` has to stay valid. `replicated` is as for outside_record_choose_folder. `archives`: this
 * `dust run` has --archive. */
void record_keeper_start(const char *first, const char *replicated, bool archives);

/* Raises the serial if the log has grown or the record has changed. `member` is a connection for stale reads. */
void record_keeper_look(sqlite3 *member);

/* After the member has made its last checkpoints. */
void record_keeper_finish(void);

#endif
