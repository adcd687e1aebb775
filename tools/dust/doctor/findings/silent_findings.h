/* silent_findings - the state of a member whose tables cannot be read, from its data directory. `first` is its first database. Not
 * for a process that hosts the member, which would lose the host lock. */
#ifndef DUST_TOOLS_DOCTOR_SILENT_FINDINGS_H
#define DUST_TOOLS_DOCTOR_SILENT_FINDINGS_H

#include "tools/dust/doctor/findings/finding_list.h"
#include "vfs/util/err.h"

enum silence { SILENCE_NO_SOCKET, SILENCE_STALLED, SILENCE_CANNOT_OPEN };

void findings_of_silent_member(const char *path, const char *first, enum silence why, struct findings *out);

/* Does the member wait to form or join its cluster? Then `out` says so, beginning with "waiting", with the cause if that is known. */
bool silent_member_waits(const char *first, char out[ERR_TEXT_MAX]);

#endif
