#include "tools/doctor/findings.h"

#include "tools/doctor/cluster_findings.h"
#include "tools/doctor/difference_findings.h"
#include "tools/doctor/failover_findings.h"
#include "tools/doctor/member_findings.h"
#include "tools/doctor/program_findings.h"
#include "tools/doctor/reach_findings.h"
#include "tools/doctor/service_findings.h"

/* Runs all of the doctor's checks on one member's facts. A member that is offline can judge only its own disk. */
void findings_examine(const struct facts *facts, struct findings *out)
{
    struct exam x;

    exam_init(&x, facts, out);
    if (cluster_check_online(&x)) {
        cluster_check(&x);
        reach_check(&x);
        members_check(&x);
        failover_check(&x);
        programs_check(&x);
        differences_check(&x);
        services_check(&x);
    } else {
        members_check_own_disk(&x);
    }
    exam_deinit(&x);
}
