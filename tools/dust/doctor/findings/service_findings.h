/* service_findings - the archives, the change feeds and the webhook. */
#ifndef DUST_TOOLS_DOCTOR_SERVICE_FINDINGS_H
#define DUST_TOOLS_DOCTOR_SERVICE_FINDINGS_H

#include "tools/dust/doctor/findings/exam.h"

void services_check(struct exam *x);

#endif
