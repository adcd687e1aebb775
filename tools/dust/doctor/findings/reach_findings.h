/* reach_findings - whether the voters would still find each other after a failure. */
#ifndef DUST_TOOLS_DOCTOR_REACH_FINDINGS_H
#define DUST_TOOLS_DOCTOR_REACH_FINDINGS_H

#include "tools/dust/doctor/findings/exam.h"

void reach_check(struct exam *x);

#endif
