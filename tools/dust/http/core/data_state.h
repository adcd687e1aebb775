/* data_state - what the data routes remember from one request to the next. Any thread. */
#ifndef DUST_TOOLS_HTTP_DATA_STATE_H
#define DUST_TOOLS_HTTP_DATA_STATE_H

#include <stdatomic.h>
#include <stdint.h>

/* All zeros to begin with. */
struct data_state {
    /* Of the last request that was queued, for any database. It begins at the time of the start, in ns. */
    _Atomic uint64_t sequence_number;

    /* By clock_ms(): when a request last found a leader, and when one last gave up for lack of one. */
    _Atomic uint64_t leader_seen_ms, leader_missed_ms;

    /* By clock_ms(): until when `has_several` holds (lookup.h). */
    _Atomic uint64_t counted_until_ms;
    atomic_bool has_several;

    /* A bit for each setting that has been logged as doing nothing (pragmas.c). */
    _Atomic uint64_t logged_settings;
};

#endif
