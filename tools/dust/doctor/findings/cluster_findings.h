/* cluster_findings - who reaches whom: the leader, members that are down, the keys, the voters and the versions. */
#ifndef DUST_TOOLS_DOCTOR_CLUSTER_FINDINGS_H
#define DUST_TOOLS_DOCTOR_CLUSTER_FINDINGS_H

#include "tools/dust/doctor/findings/exam.h"

/* Returns false if this member knows nothing of the others. */
bool cluster_check_online(struct exam *x);

void cluster_check(struct exam *x);

#endif
