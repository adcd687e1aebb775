#include "tools/dust/http/util/stats.h"

const uint64_t stats_bucket_us[STATS_BUCKETS] = {
    500, 1000, 2500, 5000, 10000, 25000, 50000, 100000, 250000, 1000000, 5000000, 30000000};

void stats_count(struct route_stats *route, const char *name, unsigned status, uint64_t took_us)
{
    unsigned bucket = 0;

    while (bucket < STATS_BUCKETS && took_us > stats_bucket_us[bucket]) {
        bucket++;
    }
    if (status >= STATS_FIRST_STATUS && status < STATS_FIRST_STATUS + STATS_STATUSES) {
        atomic_store(&route->name, name);
        atomic_fetch_add(&route->by_status[status - STATS_FIRST_STATUS], 1);
        atomic_fetch_add(&route->by_duration[bucket], 1);
        atomic_fetch_add(&route->total_us, took_us);
    }
}
