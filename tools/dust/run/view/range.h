/* range - the kinds of a view's descriptors, which the two lowest bits of their numbers tell apart (filter.h). */
#ifndef DUST_TOOLS_VIEW_RANGE_H
#define DUST_TOOLS_VIEW_RANGE_H

#include <stdbool.h>
#include <stdint.h>

enum range {
    RANGE_DATABASE,
    RANGE_PARTIAL, /* a database whose copy was not whole when it was opened, so that reads are trapped too */
    RANGE_LOG,     /* a WAL or a journal */
    RANGE_INDEX,
    RANGES,
    RANGE_NONE = RANGES,
    RANGE_DIRECTORY = RANGE_INDEX, /* one with files of dust's (listing.h). This range has the fewest other traps */
};

/* If the descriptor is a view's. */
static inline enum range range_by_number(int fd)
{
    return (enum range)((unsigned)fd % RANGES);
}

static inline bool range_is_database(enum range range)
{
    return range == RANGE_DATABASE || range == RANGE_PARTIAL;
}

/* What is added to the device number of a database's descriptor, so that SQLite takes it for a file of its own (lockers.h). */
static inline uint64_t own_device_offset(int fd)
{
    return (uint64_t)(uint32_t)fd << 32;
}

#endif
