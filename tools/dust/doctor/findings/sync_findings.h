/* sync_findings - the findings about the files of `dust run --files`. Any thread.
 *
 * This machine's come from sync_status.h, because a member that fails may be unable to write to the store. The other members' come
 * from the store (tools/dust/run/files/README.md). `path` is the member as the user has named it. */
#ifndef DUST_TOOLS_DOCTOR_SYNC_FINDINGS_H
#define DUST_TOOLS_DOCTOR_SYNC_FINDINGS_H

#include <sqlite3.h>

#include "tools/dust/doctor/findings/findings.h"

void sync_findings_of_machine(
    const char *path, const char *first, int64_t member, int64_t database_bytes, struct findings *out);
void sync_findings_of_store(const char *path, sqlite3 *store, struct findings *out);

#endif
