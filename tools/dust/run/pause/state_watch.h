/* state_watch - ends the member at once if its state is deleted or overwritten while the directory is open.
 *
 *   off ──state_watch_start──▶ watching ──a sign of pause_record.h changes──▶ the process restarts (lost_state.h)
 *
 * Invariant: the member is not stopped in order, because that would write into the operator's copy.
 *
 * Failure cases
 *   - cp truncates a file that the member has mapped: the SIGBUS has the same effect.
 *   - A tool overwrites the log some time before it reaches a sign: the member's memory is still right meanwhile, and
 *     checksums protect what it reads back.
 *
 * It has a thread of its own, because any other may be stuck in the member. The functions are for the main thread. */
#ifndef DUST_TOOLS_PAUSE_STATE_WATCH_H
#define DUST_TOOLS_PAUSE_STATE_WATCH_H

#include "tools/dust/run/pause/paused_directory.h"

/* It does nothing if the watch is on. */
void state_watch_start(const struct paused_directory *p);

/* Looks a last time, so the state is the member's own if this returns. */
void state_watch_stop(void);

#endif
