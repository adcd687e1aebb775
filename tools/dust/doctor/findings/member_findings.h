/* member_findings - how each member is: its databases, its disk, its clock and its write lock. */
#ifndef DUST_TOOLS_DOCTOR_MEMBER_FINDINGS_H
#define DUST_TOOLS_DOCTOR_MEMBER_FINDINGS_H

#include "tools/dust/doctor/findings/exam.h"

void members_check(struct exam *x);

/* For a member that is offline or not running. It asks the file system. */
void members_check_own_disk(struct exam *x);

#endif
