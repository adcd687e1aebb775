#include "tools/dust/doctor/findings/findings.h"

#include "tools/dust/doctor/findings/cluster_findings.h"
#include "tools/dust/doctor/findings/difference_findings.h"
#include "tools/dust/doctor/findings/failover_findings.h"
#include "tools/dust/doctor/findings/member_findings.h"
#include "tools/dust/doctor/findings/program_findings.h"
#include "tools/dust/doctor/findings/reach_findings.h"
#include "tools/dust/doctor/findings/service_findings.h"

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
