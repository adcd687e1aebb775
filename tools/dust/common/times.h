/* times - points in time, as users type them. */
#ifndef DUST_TOOLS_TIMES_H
#define DUST_TOOLS_TIMES_H

#include <stdbool.h>
#include <stdint.h>

/* A date and time with a zone, in RFC 3339 or as common programs print them; @SECONDS; a duration followed by "ago"; or
 * "now". Times are microseconds since 1970, and at least 0. */
bool parse_time(const char *text, uint64_t now_us, uint64_t *time_us);

#endif
