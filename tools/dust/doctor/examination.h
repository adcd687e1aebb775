/* examination - gathers the doctor's findings (tools/dust/doctor/findings/findings.h) from a member on this machine. It never starts the member.
 * `path` is the member as the user has named it. */
#ifndef DUST_TOOLS_DUST_EXAMINATION_H
#define DUST_TOOLS_DUST_EXAMINATION_H

#include "tools/dust/cli/command.h"
#include "tools/dust/doctor/findings/finding_list.h"

/* With `prints_checks`, a healthy member's last checks of its archives are printed. Returns an exit code. Main thread only. */
int examine_member(const struct request *r, const char *path, bool prints_checks, struct findings *found);

/* The part of that which is about files, for the HTTP server in the member's process. If that takes long, the next calls get the
 * same findings for a while. Any thread. */
void examine_files_often(const char *path, const char *first, int64_t member, struct findings *out);

void finding_print(const struct finding *f);

#endif
