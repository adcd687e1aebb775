/* clocks - warns when this machine's clock and the commit times contradict each other (vfs/store/commit_time.h). Event
 * loop thread only. */
#ifndef DUST_RAFT_HEALTH_CLOCKS_H
#define DUST_RAFT_HEALTH_CLOCKS_H

#include <stdint.h>

#include "vfs/db/database.h"

/* Begins as zeros. */
struct clock_watch {
    uint64_t quiet_until_ms;
    int64_t offset_us; /* of the wall clock from the time since boot, at the last tick */
};

void clocks_tick(struct clock_watch *w, struct database *db);

#endif
