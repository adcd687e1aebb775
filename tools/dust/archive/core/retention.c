#include "tools/dust/archive/core/retention.h"

#include "vfs/util/wall_clock.h"

#define DAY_MS ((uint64_t)24 * 3600 * 1000)
#define DEFAULT_KEEP_MS (7 * DAY_MS)

int retention_get(struct archive *a, unsigned generation, struct retention *out, struct err *e)
{
    struct generation current = a->generation;
    struct header h;
    int rv;

    /* The generation may be another cluster's, so accept an object of any cluster. */
    a->generation = (struct generation){.number = generation};
    rv = archive_get(a, name_in_generation(generation, "retention"), &h, NULL, e);
    a->generation = current;
    *out = rv == DUST_OK ? (struct retention){h.keep_ms, h.written_us, h.chain_start != 0}
                         : (struct retention){.keep_ms = 0};
    return rv == DUST_NOTFOUND || rv == DUST_CORRUPT ? DUST_OK : rv;
}

int retention_put(struct archive *a, uint64_t member, uint64_t keep_ms, bool is_stopping, struct err *e)
{
    struct header h = {.kind = OBJECT_RETENTION,
        .chain_start = is_stopping,
        .member = member,
        .written_us = wall_clock_us(),
        .keep_ms = keep_ms};

    return archive_put(a, name_in_generation(a->generation.number, "retention"), &h, NULL, PUT_REPLACE, e);
}

/* From the snapshot at `first` to the last one. */
static uint64_t span_ms(const struct snapshot_list *snapshots, size_t first)
{
    uint64_t from_us = snapshots->at[first].id.time_us, to_us = snapshots->at[snapshots->n - 1].id.time_us;

    return to_us > from_us ? (to_us - from_us) / 1000 : 0;
}

/* Expiry leaves only the first snapshot older than the retention, so the others span less than the retention. */
uint64_t retention_infer(const struct snapshot_list *snapshots)
{
    uint64_t days;

    if (snapshots->n < 2 || span_ms(snapshots, 1) <= DEFAULT_KEEP_MS) {
        return DEFAULT_KEEP_MS;
    }
    days = (span_ms(snapshots, 0) > span_ms(snapshots, 1) ? span_ms(snapshots, 0) : span_ms(snapshots, 1)) / DAY_MS;
    return (days + 1) * DAY_MS;
}
