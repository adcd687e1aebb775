#include "raft/health/clocks.h"

#include <inttypes.h>
#include <stdlib.h>

#include "vfs/store/commit_time.h"
#include "vfs/util/clock.h"
#include "vfs/util/wall_clock.h"

#define QUIET_MS 3600000u /* while a clock stays wrong, every transaction shows it */

/* Warns if this machine's clock has jumped, or if a transaction has a time in its future. */
void clocks_tick(struct clock_watch *w, struct database *db)
{
    uint64_t now_ms = clock_boot_ms(), ahead_us = commit_time_take_conflict(db->store);
    int64_t offset_us = (int64_t)(wall_clock_us() - now_ms * 1000), step_us = offset_us - w->offset_us;

    /* The time since boot never jumps, so a change of the offset is a jump of the wall clock. */
    if (w->offset_us != 0 && (uint64_t)llabs(step_us) > CLOCK_TOLERANCE_US) {
        report_warning(&db->report, "this machine's clock has jumped %s by %lld s. Check that it is right now",
            step_us > 0 ? "forward" : "back", llabs(step_us) / 1000000);
    }
    w->offset_us = offset_us;
    if (ahead_us != 0 && now_ms >= w->quiet_until_ms) {
        w->quiet_until_ms = now_ms + QUIET_MS;
        report_warning(&db->report,
            "a transaction's time is %" PRIu64
            " s ahead of this machine's clock, so one clock is or was wrong. Commits "
            "on this member take their time from its own clock. Check the clocks of all members",
            ahead_us / 1000000);
    }
}
