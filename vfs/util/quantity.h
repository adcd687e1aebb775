/* quantity - numbers, durations, sizes and switches as people type them. Pure functions, whatever the locale is.
 *
 * White space and quotes around a value are ignored. Each function returns false if the text is anything else. */
#ifndef DUST_VFS_UTIL_QUANTITY_H
#define DUST_VFS_UTIL_QUANTITY_H

#include <stdbool.h>
#include <stdint.h>

#define DURATION_MAX_MS ((uint64_t)100 * 365 * 86400 * 1000)

bool quantity_number(const char *text, uint64_t *number);

/* "90s", "1h30m", "1.5h", "7 days". The units are ms, s, m, h, d and w. At most DURATION_MAX_MS. A number without a
 * unit counts `bare_ms` each, and is refused if that is 0. */
bool quantity_duration(const char *text, uint64_t bare_ms, uint64_t *ms);

/* Reads a duration with units at the start of a longer text, and moves *text past it and the space after it. */
bool quantity_read_duration(const char **text, uint64_t *ms);

/* "64M", "64MB", "64 MiB". K, M and G count in powers of 1,024. A number without a unit counts `bare_bytes` each. */
bool quantity_size(const char *text, uint64_t bare_bytes, uint64_t *bytes);

/* 0, false, no or off; 1, true, yes or on. */
bool quantity_switch(const char *text, bool *is_on);

#define DURATION_TEXT_SIZE 24

/* Writes a duration in the largest unit that divides it, such as "7d". Returns `out`. */
const char *duration_text(uint64_t ms, char out[DURATION_TEXT_SIZE]);

#endif
