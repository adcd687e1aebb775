/* catch_up - a program starts only when its directory has the cluster's names, because stat() and listings wait for nothing.
 *
 * Failure cases. In each, the program runs, and tools/dust/run/database_file/late_arrivals.h protects the databases that it cannot see yet.
 *   - No leader is known for 5 s, or for three election timeouts if that is longer.
 *   - There is a leader, but the member makes no progress for 30 s.
 *   - The member cannot be started, or has not joined.
 *   - The member is cut off while the program runs.
 *
 * The functions do nothing unless launch_plan_needs_names. Any thread. */
#ifndef DUST_TOOLS_RUN_CATCH_UP_H
#define DUST_TOOLS_RUN_CATCH_UP_H

#include "tools/dust/host/member_state.h"
#include "tools/dust/run/launch_plan.h"

/* Once the member runs: fetches the databases whose files were deleted here while it was stopped. */
void catch_up_fetch_deleted(const struct launch_plan *plan);

/* Before each start of the program. With `has_committed`, the member has just committed an entry, and need not ask the leader.
 * `goes_on` is called meanwhile, in that case often enough to renew a named lock. */
void catch_up_await(const struct launch_plan *plan, bool has_committed, bool (*goes_on)(void *ctx), void *ctx);

/* The program starts without that wait. */
void catch_up_skip(const struct launch_plan *plan);

/* For each tick of the host of the member at `path`. Returns whether the member is behind. */
bool catch_up_follow(const struct launch_plan *plan, const char *path, const struct member_state *state);

/* That host stops. */
void catch_up_end(const struct launch_plan *plan, const char *path);

#endif
