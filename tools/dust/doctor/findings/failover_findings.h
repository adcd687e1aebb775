/* failover_findings - does the program of each lock run, and would it go on if its machine failed?
 *
 * A lock is known from the start records, which outlast their processes, and from dust_locks. If a member's records are not current,
 * its one row in dust_programs stands for each lock. */
#ifndef DUST_TOOLS_DOCTOR_FAILOVER_FINDINGS_H
#define DUST_TOOLS_DOCTOR_FAILOVER_FINDINGS_H

#include "tools/dust/doctor/findings/exam.h"

void failover_check(struct exam *x);

#endif
