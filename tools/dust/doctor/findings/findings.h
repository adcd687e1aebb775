/* findings - what is wrong or risky in a cluster, as one member's tables show it. `dust doctor` prints them, and the
 * console gets them from /status. It keeps no state, and asks nobody. Any thread. */
#ifndef DUST_TOOLS_DOCTOR_FINDINGS_H
#define DUST_TOOLS_DOCTOR_FINDINGS_H

#include "tools/dust/doctor/findings/facts.h"
#include "tools/dust/doctor/findings/finding_list.h"

/* Adds to `out`. */
void findings_examine(const struct facts *facts, struct findings *out);

#endif
