/* scan - reads the parts of times, dates and durations. Each function moves *text past what it has read. */
#ifndef DUST_TOOLS_COMMON_SCAN_H
#define DUST_TOOLS_COMMON_SCAN_H

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#define DIGITS "0123456789"

static inline bool scan_one_of(const char **text, const char *characters)
{
    bool found = **text != '\0' && strchr(characters, **text) != NULL;

    *text += found;
    return found;
}

/* Exactly `n` digits, whose value is at most `max`. */
static inline bool scan_digits(const char **text, size_t n, int max, int *value)
{
    for (*value = 0; n > 0 && scan_one_of(text, DIGITS); n--) {
        *value = *value * 10 + ((*text)[-1] - '0');
    }
    return n == 0 && *value <= max;
}

/* Any digits after a decimal point. Returns that part of `unit`, rounded down. */
static inline int64_t scan_fraction(const char **text, int64_t unit)
{
    size_t n = strspn(*text, DIGITS);
    int64_t part = 0;

    for (size_t i = n; i > 0; i--) {
        part = (part + ((*text)[i - 1] - '0') * unit) / 10;
    }
    *text += n;
    return part;
}

#endif
