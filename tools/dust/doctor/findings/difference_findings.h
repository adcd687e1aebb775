/* difference_findings - the machines on which a failover would run another program or other settings than the holder's. */
#ifndef DUST_TOOLS_DOCTOR_DIFFERENCE_FINDINGS_H
#define DUST_TOOLS_DOCTOR_DIFFERENCE_FINDINGS_H

#include "tools/dust/doctor/findings/exam.h"

void differences_check(struct exam *x);

#endif
