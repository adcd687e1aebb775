#include "tools/dust/times.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#define SPACE " \t\r\n"
#define DIGITS "0123456789"

/* Reads exactly `n` digits. */
static bool read_digits(const char **text, size_t n, int *out)
{
    if (strspn(*text, DIGITS) < n) {
        return false;
    }
    for (*out = 0; n > 0; n--) {
        *out = *out * 10 + (*(*text)++ - '0');
    }
    return true;
}

static bool read_one_of(const char **text, const char *characters)
{
    bool found = **text != '\0' && strchr(characters, **text) != NULL;

    *text += found;
    return found;
}

/* The digits after a decimal point, if there is one, in millionths. */
static bool read_fraction(const char **text, uint64_t *millionths)
{
    *millionths = 0;
    if (!read_one_of(text, ".")) {
        return true;
    }
    if (!isdigit((unsigned char)**text)) {
        return false;
    }
    for (uint64_t place = 100000; isdigit((unsigned char)**text); place /= 10) {
        *millionths += place * (uint64_t)(*(*text)++ - '0');
    }
    return true;
}

/* 0: it is no unit. */
static uint64_t read_unit(const char **text)
{
    static const struct {
        const char *names[5];
        uint64_t ms;
    } units[] = {{{"ms", "millisecond", "milliseconds"}, 1}, {{"s", "sec", "secs", "second", "seconds"}, 1000},
        {{"m", "min", "mins", "minute", "minutes"}, 60000}, {{"h", "hr", "hrs", "hour", "hours"}, 3600000},
        {{"d", "day", "days"}, 86400000}, {{"w", "week", "weeks"}, 7 * 86400000}};
    size_t n = 0;

    while (isalpha((unsigned char)(*text)[n])) {
        n++;
    }
    for (size_t i = 0; i < sizeof units / sizeof units[0] && (n != 1 || **text != 'M'); i++) { /* M could be months */
        for (size_t j = 0; j < 5 && units[i].names[j] != NULL; j++) {
            if (strlen(units[i].names[j]) == n && strncasecmp(*text, units[i].names[j], n) == 0) {
                *text += n;
                return units[i].ms;
            }
        }
    }
    return 0;
}

/* Moves *text to what follows the duration. */
static bool read_duration(const char **text, uint64_t *ms)
{
    *ms = 0;
    *text += strspn(*text, SPACE);
    do {
        size_t n = strspn(*text, DIGITS);
        uint64_t millionths, unit;
        int whole;

        if (n == 0 || n > 9 || !read_digits(text, n, &whole) || !read_fraction(text, &millionths)) {
            return false;
        }
        *text += strspn(*text, SPACE);
        unit = read_unit(text);
        *ms += (uint64_t)whole * unit + millionths * unit / 1000000;
        if (unit == 0 || *ms > DURATION_MAX_MS) {
            return false;
        }
        *text += strspn(*text, SPACE);
    } while (isdigit((unsigned char)**text));
    return true;
}

bool parse_duration(const char *text, uint64_t *ms)
{
    return read_duration(&text, ms) && *text == '\0';
}

static bool is_word(const char *text, const char *word)
{
    text += strspn(text, SPACE);
    return strncasecmp(text, word, strlen(word)) == 0 &&
           text[strlen(word) + strspn(text + strlen(word), SPACE)] == '\0';
}

static bool read_date_and_time(const char **text, struct tm *tm)
{
    return read_digits(text, 4, &tm->tm_year) && read_one_of(text, "-") && read_digits(text, 2, &tm->tm_mon) &&
           read_one_of(text, "-") && read_digits(text, 2, &tm->tm_mday) && read_one_of(text, "Tt ") &&
           read_digits(text, 2, &tm->tm_hour) && read_one_of(text, ":") && read_digits(text, 2, &tm->tm_min) &&
           read_one_of(text, ":") && read_digits(text, 2, &tm->tm_sec);
}

static bool read_zone(const char *text, int *seconds)
{
    int hours, minutes, sign;

    *seconds = 0;
    if (is_word(text, "Z") || is_word(text, "UTC")) {
        return true;
    }
    text += strspn(text, SPACE);
    sign = *text == '-' ? -1 : 1;
    if (!read_one_of(&text, "+-") || !read_digits(&text, 2, &hours)) {
        return false;
    }
    read_one_of(&text, ":");
    if (!read_digits(&text, 2, &minutes)) {
        return false;
    }
    *seconds = sign * (hours * 3600 + minutes * 60);
    return hours < 24 && minutes < 60 && is_word(text, "");
}

static bool parse_rfc3339(const char *text, uint64_t *time_us)
{
    struct tm tm = {0}, given;
    uint64_t millionths;
    int64_t seconds;
    int zone;

    text += strspn(text, SPACE);
    if (!read_date_and_time(&text, &tm) || !read_fraction(&text, &millionths) || !read_zone(text, &zone)) {
        return false;
    }
    tm.tm_year -= 1900;
    tm.tm_mon--;
    tm.tm_sec -= tm.tm_sec == 60; /* a leap second */
    given = tm;
    seconds = (int64_t)timegm(&tm) - zone;
    *time_us = seconds < 0 ? 0 : (uint64_t)seconds * 1000000 + millionths;
    /* timegm makes a date such as 30 February into another one. */
    return tm.tm_mon == given.tm_mon && tm.tm_mday == given.tm_mday && tm.tm_hour == given.tm_hour &&
           tm.tm_min == given.tm_min;
}

bool parse_time(const char *text, uint64_t now_us, uint64_t *time_us)
{
    const char *rest = text;
    uint64_t ms = 0;

    if (is_word(text, "now") || (read_duration(&rest, &ms) && is_word(rest, "ago"))) {
        *time_us = now_us > ms * 1000 ? now_us - ms * 1000 : 0;
        return true;
    }
    return parse_rfc3339(text, time_us);
}
