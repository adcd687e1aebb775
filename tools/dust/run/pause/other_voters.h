/* other_voters - finds out, for a machine whose state is lost, what the other voters of its cluster are doing. The operator may have
 * stopped or restored them too.
 *
 * Invariant: of two machines that are about to use their directories at once, at least one hears of the other.
 *
 * Failure case: a machine is cut off. It counts as stopped. */
#ifndef DUST_TOOLS_PAUSE_OTHER_VOTERS_H
#define DUST_TOOLS_PAUSE_OTHER_VOTERS_H

#include "tools/dust/common/outside_record.h"
#include "tools/dust/run/pause/resume_request.h"

struct other_voters {
    unsigned n_all, n_running, n_waiting;
    unsigned n_resuming; /* among those that wait */
};

/* Returns whether this machine can join them. It waits some seconds for those that are silent. Unless the choice is USE_CLUSTER, the
 * port keeper says from then on that this machine is resuming. */
bool other_voters_call(const struct outside_record *record, enum resume_choice choice, struct other_voters *out);

/* Then no machine has the cluster's data, and a new cluster gives up nothing. */
bool other_voters_all_wait(const struct other_voters *voters);

#endif
