#include "vfs/util/quantity.h"

#include <stdio.h>
#include <string.h>

#include "vfs/util/typed.h"

#define SPACE " \t\r\n"
#define LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
#define UNIT_NAMES_MAX 5

struct unit {
    const char *names[UNIT_NAMES_MAX];
    uint64_t worth; /* 0 ends a list */
};

static const struct unit time_units[] = {{{"ms", "millisecond", "milliseconds"}, 1},
    {{"s", "sec", "secs", "second", "seconds"}, 1000}, {{"m", "min", "mins", "minute", "minutes"}, 60000},
    {{"h", "hr", "hrs", "hour", "hours"}, 3600000}, {{"d", "day", "days"}, 86400000},
    {{"w", "week", "weeks"}, 604800000}, {{NULL}, 0}};

static const struct unit size_units[] = {
    {{"k", "kb", "kib"}, 1u << 10}, {{"m", "mb", "mib"}, 1u << 20}, {{"g", "gb", "gib"}, 1u << 30}, {{NULL}, 0}};

static bool is_digit(char c)
{
    return c >= '0' && c <= '9';
}

static bool read_number(const char **text, uint64_t *number)
{
    bool fits = is_digit(**text);

    for (*number = 0; fits && is_digit(**text); (*text)++) {
        fits = !__builtin_mul_overflow(*number, 10, number) && !__builtin_add_overflow(*number, **text - '0', number);
    }
    return fits;
}

/* The digits after a decimal point, if there is one. */
static bool read_millionths(const char **text, uint64_t *millionths)
{
    *millionths = 0;
    if (**text != '.') {
        return true;
    }
    if (!is_digit(*++*text)) {
        return false;
    }
    for (uint64_t place = 100000; is_digit(**text); place /= 10) {
        *millionths += place * (uint64_t)(*(*text)++ - '0');
    }
    return true;
}

static bool spells(const char *letters, size_t n, const char *lower_case)
{
    size_t i = 0;

    while (i < n && (letters[i] | 0x20) == lower_case[i]) {
        i++;
    }
    return i == n && lower_case[n] == '\0';
}

/* Returns 0 if the word at *text is not one of the units. */
static uint64_t read_unit(const char **text, const struct unit *unit)
{
    size_t n = strspn(*text, LETTERS);

    for (; unit->worth != 0; unit++) {
        for (size_t i = 0; i < UNIT_NAMES_MAX && unit->names[i] != NULL; i++) {
            if (spells(*text, n, unit->names[i])) {
                *text += n;
                return unit->worth;
            }
        }
    }
    return 0;
}

bool quantity_number(const char *text, uint64_t *number)
{
    size_t n = strlen(text);
    const char *start = typed_trim(text, &n), *at = start;

    return read_number(&at, number) && at == start + n;
}

/* Adds up a series of numbers with units, such as "1h 30m", and moves *text past it. */
bool quantity_read_duration(const char **text, uint64_t *ms)
{
    *ms = 0;
    *text += strspn(*text, SPACE);
    do {
        uint64_t whole, millionths, unit;

        if (!read_number(text, &whole) || !read_millionths(text, &millionths)) {
            return false;
        }
        *text += strspn(*text, SPACE);
        unit = **text == 'M' && strspn(*text, LETTERS) == 1 ? 0 : read_unit(text, time_units); /* M could be months */
        if (unit == 0 || whole > DURATION_MAX_MS / unit) {
            return false;
        }
        *ms += whole * unit + millionths * unit / 1000000;
        *text += strspn(*text, SPACE);
    } while (*ms <= DURATION_MAX_MS && is_digit(**text));
    return *ms <= DURATION_MAX_MS;
}

bool quantity_duration(const char *text, uint64_t bare_ms, uint64_t *ms)
{
    size_t n = strlen(text);
    const char *start = typed_trim(text, &n), *at = start;

    if (quantity_number(text, ms)) {
        return bare_ms != 0 && !__builtin_mul_overflow(*ms, bare_ms, ms) && *ms <= DURATION_MAX_MS;
    }
    return quantity_read_duration(&at, ms) && at >= start + n;
}

bool quantity_size(const char *text, uint64_t bare_bytes, uint64_t *bytes)
{
    size_t n = strlen(text);
    const char *start = typed_trim(text, &n), *at = start;
    uint64_t unit = bare_bytes;

    if (!read_number(&at, bytes)) {
        return false;
    }
    if (at != start + n) {
        at += strspn(at, SPACE);
        unit = read_unit(&at, size_units);
    }
    return unit != 0 && at == start + n && !__builtin_mul_overflow(*bytes, unit, bytes);
}

bool quantity_switch(const char *text, bool *is_on)
{
    static const char *const words[] = {"0", "1", "false", "true", "no", "yes", "off", "on"};

    for (size_t i = 0; i < sizeof words / sizeof words[0]; i++) {
        if (typed_is(text, words[i])) {
            *is_on = i % 2 == 1;
            return true;
        }
    }
    return false;
}

const char *duration_text(uint64_t ms, char out[DURATION_TEXT_SIZE])
{
    static const struct {
        const char *name;
        uint64_t ms;
    } units[] = {{"d", 86400000}, {"h", 3600000}, {"m", 60000}, {"s", 1000}, {"ms", 1}};
    size_t i = 0;

    while (ms % units[i].ms != 0) {
        i++;
    }
    snprintf(out, DURATION_TEXT_SIZE, "%llu%s", (unsigned long long)(ms / units[i].ms), ms != 0 ? units[i].name : "");
    return out;
}
