/* copied_log - gives the databases of a copy the commits that only its log has, before that log is set aside.
 *
 * A copy of a running member has such commits, as a copy of a plain database has them in its WAL.
 *
 *   copied ──the databases are recovered──▶ staged in the state directory ──each replaces its file──▶ replayed
 *   staged ──the others accept the copy as their member──▶ discarded
 *
 * Invariant: a file is replaced only by a sound recovery of that very file.
 *
 * Failure cases
 *   - The log ends early, because it grew while it was copied: its readable part counts.
 *   - A database does not fit the log, or the disk is full: that file stays as it is, and the operator is told what it may lack.
 *   - The process is killed: the next one stages again, or goes on with what is staged. */
#ifndef DUST_TOOLS_PAUSE_COPIED_LOG_H
#define DUST_TOOLS_PAUSE_COPIED_LOG_H

#include "tools/dust/run/pause/resume_request.h"

/* All of the state in the directory must be one copy's, and no process may have it open. */
void copied_log_stage(const char *directory, const char *first, const struct resume_request *request);

/* These two do nothing unless something is staged. */
void copied_log_put_in_place(const char *directory, const char *first);
void copied_log_discard(const char *first);

#endif
