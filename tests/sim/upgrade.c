#include "tests/sim/upgrade.h"

#include "raft/membership/features.h"
#include "raft/replication/renames.h"
#include "tests/sim/machine.h"
#include "tests/sim/sched.h"

bool upgrade_is_used;

struct release __wrap_release_own(void);
struct release __real_release_own(void);
bool __wrap_features_all(const struct node *n, enum feature feature);
bool __real_features_all(const struct node *n, enum feature feature);
bool __wrap_renames_apply(struct node *n, raft_index index, const struct envelope *v);
bool __real_renames_apply(struct node *n, raft_index index, const struct envelope *v);

static bool is_old(const struct machine *m)
{
    return upgrade_is_used && m == &machines[n_machines] && m->life == 1;
}

struct release __wrap_release_own(void)
{
    struct release r = __real_release_own();

    r.features &= is_old(task_machine()) ? ~(uint32_t)FEATURE_RENAMES : UINT32_MAX;
    return r;
}

/* As the leader, it proposes none. */
bool __wrap_features_all(const struct node *n, enum feature feature)
{
    return !(feature == FEATURE_RENAMES && is_old(task_machine())) && __real_features_all(n, feature);
}

bool __wrap_renames_apply(struct node *n, raft_index index, const struct envelope *v)
{
    const struct machine *last = &machines[n_machines];

    if (is_old(last) && node_knows(n, last->id)) {
        violation("entry %llu is a rename, which m%u cannot read", (unsigned long long)index, last->number);
    }
    return __real_renames_apply(n, index, v);
}
