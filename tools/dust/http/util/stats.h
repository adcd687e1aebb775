/* stats - what the HTTP server has done since it started, for /metrics. Any thread, without locks. */
#ifndef DUST_TOOLS_HTTP_STATS_H
#define DUST_TOOLS_HTTP_STATS_H

#include <stdatomic.h>
#include <stdint.h>

#define STATS_ROUTES 40
#define STATS_FIRST_STATUS 200u
#define STATS_STATUSES 400u
#define STATS_BUCKETS 12

/* The upper bounds of the buckets. Longer requests are in none of them. */
extern const uint64_t stats_bucket_us[STATS_BUCKETS];

struct route_stats {
    _Atomic(const char *) name;                      /* the route's path, or "other"; NULL until it has had a request */
    _Atomic uint64_t by_status[STATS_STATUSES];      /* from STATS_FIRST_STATUS on */
    _Atomic uint64_t by_duration[STATS_BUCKETS + 1]; /* not cumulative; the last is for longer requests */
    _Atomic uint64_t total_us;
};

/* All zeros to begin with. */
struct stats {
    struct route_stats routes[STATS_ROUTES];
    _Atomic uint64_t connections;         /* open now */
    _Atomic uint64_t connections_refused; /* for being over the limit */
    _Atomic uint64_t in_flight;           /* requests */
    _Atomic uint64_t change_streams;      /* open now */
};

void stats_count(struct route_stats *route, const char *name, unsigned status, uint64_t took_us);

#endif
