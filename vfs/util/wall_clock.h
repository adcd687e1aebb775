/* wall_clock - the time of day, as microseconds since 1970 in UTC, and as text. */
#ifndef DUST_VFS_WALL_CLOCK_H
#define DUST_VFS_WALL_CLOCK_H

#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#define TIME_TEXT_SIZE 40

/* Two clocks that differ by more than this cannot both be right. */
#define CLOCK_TOLERANCE_US ((uint64_t)60 * 1000000)

static inline uint64_t wall_clock_us(void)
{
    struct timespec t;

    clock_gettime(CLOCK_REALTIME, &t);
    return t.tv_sec < 0 ? 0 : (uint64_t)t.tv_sec * 1000000 + (uint64_t)t.tv_nsec / 1000;
}

/* In RFC 3339, with up to 9 `digits` of a second's fraction: 2026-01-31T12:00:00.000Z. Returns `out`. */
static inline char *utc_text(time_t seconds, uint64_t ns, size_t digits, char out[TIME_TEXT_SIZE])
{
    struct tm tm = {0};
    size_t n;

    gmtime_r(&seconds, &tm);
    n = strftime(out, TIME_TEXT_SIZE - 12, "%Y-%m-%dT%H:%M:%S", &tm);
    snprintf(out + n, TIME_TEXT_SIZE - n, ".%09u", (unsigned)(ns % 1000000000));
    memcpy(out + n + (digits != 0) + digits, "Z", 2);
    return out;
}

/* With every digit, so that the text names exactly this time. */
static inline char *time_text(uint64_t us, char out[TIME_TEXT_SIZE])
{
    return utc_text((time_t)(us / 1000000), us % 1000000 * 1000, 6, out);
}

#endif
