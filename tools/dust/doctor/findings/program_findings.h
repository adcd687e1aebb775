/* program_findings - the programs of `dust run` on each member: their health, and whether all have the same flags. */
#ifndef DUST_TOOLS_DOCTOR_PROGRAM_FINDINGS_H
#define DUST_TOOLS_DOCTOR_PROGRAM_FINDINGS_H

#include "tools/dust/doctor/findings/exam.h"

void programs_check(struct exam *x);

#endif
