/* survey - asks this machine's member what a watcher has to know (decision.h). It only connects to the member's socket, as
 * tools/dust/cli/ready.h does, so it cannot start the member or delay it. Main thread only. */
#ifndef DUST_TOOLS_ALERT_SURVEY_H
#define DUST_TOOLS_ALERT_SURVEY_H

#include "tools/dust/doctor/alert/decision.h"

/* Fills in all but `reach`. It takes a few seconds at most. */
void survey_member(const char *path, struct survey *out);

/* Fills in `reach`. It takes a few seconds for each machine that does not answer. */
void survey_addresses(const struct known_members *members, struct survey *out);

#endif
