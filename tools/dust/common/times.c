#include "tools/dust/common/times.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include "tools/dust/common/scan.h"
#include "vfs/util/quantity.h"

#define SPACE " \t\r\n"

/* The digits after a decimal point, if there is one, in millionths. */
static bool read_fraction(const char **text, const char *separators, uint64_t *millionths)
{
    bool has_point = scan_one_of(text, separators), has_digits = isdigit((unsigned char)**text);

    *millionths = has_point ? (uint64_t)scan_fraction(text, 1000000) : 0;
    return !has_point || has_digits;
}

static bool is_word(const char *text, const char *word)
{
    text += strspn(text, SPACE);
    return strncasecmp(text, word, strlen(word)) == 0 &&
           text[strlen(word) + strspn(text + strlen(word), SPACE)] == '\0';
}

/* Moves *text past the word, in any letter case, and the space before it. */
static bool read_word(const char **text, const char *word)
{
    const char *at = *text + strspn(*text, SPACE);
    bool found = strncasecmp(at, word, strlen(word)) == 0 && !isalpha((unsigned char)at[strlen(word)]);

    *text = found ? at + strlen(word) : *text;
    return found;
}

/* Z, UTC or GMT, or an offset such as +01, +0100 or +01:00. Other names mean different zones in different countries. */
static bool read_zone(const char **text, int *seconds)
{
    bool is_named = read_word(text, "Z") || read_word(text, "UTC") || read_word(text, "GMT");
    int hours, minutes = 0, sign;

    *seconds = 0;
    if (is_named) {
        return true;
    }
    *text += strspn(*text, SPACE);
    sign = **text == '-' ? -1 : 1;
    if (!scan_one_of(text, "+-") || !scan_digits(text, 2, 23, &hours) ||
        ((scan_one_of(text, ":") || isdigit((unsigned char)**text)) && !scan_digits(text, 2, 59, &minutes))) {
        return false;
    }
    *seconds = sign * (hours * 3600 + minutes * 60);
    return true;
}

/* Finds the offset for a name that this machine's zone has at that time, such as CET or CEST. The name also tells the
 * repeated hour in autumn apart. */
static bool find_local_zone(const char *name, size_t n, const struct tm *given, int *seconds)
{
    for (int is_summer = 0; is_summer <= 1; is_summer++) {
        struct tm tm = *given;

        /* mktime moves the time of day if the guess about summer time is wrong. */
        tm.tm_isdst = is_summer;
        if (mktime(&tm) == -1 || tm.tm_hour != given->tm_hour || tm.tm_min != given->tm_min) {
            continue;
        }
        if (strlen(tm.tm_zone) == n && strncasecmp(tm.tm_zone, name, n) == 0) {
            *seconds = (int)tm.tm_gmtoff;
            return true;
        }
    }
    return false;
}

/* AM or PM, if there is one. */
static bool read_half_of_day(const char **text, struct tm *tm)
{
    bool is_afternoon = read_word(text, "PM");

    if (!is_afternoon && !read_word(text, "AM")) {
        return true;
    }
    if (tm->tm_hour < 1 || tm->tm_hour > 12) {
        return false;
    }
    tm->tm_hour = tm->tm_hour % 12 + 12 * is_afternoon;
    return true;
}

/* The time of day, with or without seconds and colons. */
static bool read_clock(const char **text, struct tm *tm, uint64_t *millionths)
{
    bool has_colons;

    *millionths = 0;
    if (!scan_digits(text, 2, 23, &tm->tm_hour)) {
        return false;
    }
    has_colons = scan_one_of(text, ":");
    if (!scan_digits(text, 2, 59, &tm->tm_min)) {
        return false;
    }
    if (has_colons ? !scan_one_of(text, ":") : !isdigit((unsigned char)**text)) {
        return true;
    }
    return scan_digits(text, 2, 60, &tm->tm_sec) && read_fraction(text, ".,", millionths);
}

static bool read_year(const char **text, struct tm *tm)
{
    bool is_number = isdigit((unsigned char)(*text)[strspn(*text, SPACE)]); /* musl takes an offset for a year */
    const char *rest = is_number ? strptime(*text, " %Y", tm) : NULL;

    *text = rest != NULL ? rest : *text;
    return rest != NULL;
}

/* Parses a date, a time of day and a zone. `date` is a format for strptime, up to the time of day. If it has no year,
 * that comes before or after the zone. */
static bool parse_in_format(const char *text, const char *date, uint64_t *time_us)
{
    bool has_year = strstr(date, "%Y") != NULL;
    struct tm tm = {0}, given;
    uint64_t millionths;
    int64_t seconds;
    const char *zone_name;
    size_t name_len = 0;
    int zone;

    text = strptime(text, date, &tm);
    if (text == NULL || !read_clock(&text, &tm, &millionths) || !read_half_of_day(&text, &tm)) {
        return false;
    }
    has_year = has_year || read_year(&text, &tm);

    /* Any other word may be the name of this machine's zone. That can be checked only when the year is known. */
    zone_name = text + strspn(text, SPACE);
    if (!read_zone(&text, &zone)) {
        while (isalpha((unsigned char)zone_name[name_len])) {
            name_len++;
        }
        if (name_len == 0) {
            return false;
        }
        text = zone_name + name_len;
    }
    if ((!has_year && !read_year(&text, &tm)) || tm.tm_year < 0) {
        return false;
    }
    if (has_year && isdigit((unsigned char)text[-1]) && *text == ' ') { /* Go adds the zone's name to its offset */
        text += strspn(text, SPACE);
        text += strspn(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZ");
    }
    tm.tm_sec -= tm.tm_sec == 60; /* a leap second */
    if (name_len != 0 && !find_local_zone(zone_name, name_len, &tm, &zone)) {
        return false;
    }
    given = tm;
    seconds = (int64_t)timegm(&tm) - zone;
    *time_us = seconds < 0 ? 0 : (uint64_t)seconds * 1000000 + millionths;
    /* timegm makes a date such as 30 February into another one. */
    return is_word(text, "") && tm.tm_mon == given.tm_mon && tm.tm_mday == given.tm_mday;
}

/* Seconds since 1970, after an @, as `date` takes them. */
static bool parse_seconds(const char *text, uint64_t *time_us)
{
    uint64_t seconds = 0, millionths;
    size_t n = scan_one_of(&text, "@") ? strspn(text, DIGITS) : 0;

    if (n == 0 || n > 11) {
        return false;
    }
    while (n-- > 0) {
        seconds = 10 * seconds + (uint64_t)(*text++ - '0');
    }
    if (!read_fraction(&text, ".", &millionths)) {
        return false;
    }
    *time_us = seconds * 1000000 + millionths;
    return is_word(text, "");
}

static bool parse_absolute(const char *text, uint64_t *time_us)
{
    /* ISO 8601 and its relatives, systemd, e-mail and HTTP, web servers' logs, and `date` and git. */
    static const char *const formats[] = {"%Y-%m-%dT", "%Y-%m-%dt", "%Y-%m-%d ", "%Y/%m/%d ", "%Y%m%dT", "%a %Y-%m-%d ",
        "%a, %d %b %Y ", "%a %d %b %Y ", "%d %b %Y ", "%d/%b/%Y:", "%a %b %d ", "%a %d %b "};

    text += strspn(text, SPACE);
    for (size_t i = 0; i < sizeof formats / sizeof formats[0]; i++) {
        if (parse_in_format(text, formats[i], time_us)) {
            return true;
        }
    }
    return parse_seconds(text, time_us);
}

bool parse_time(const char *text, uint64_t now_us, uint64_t *time_us)
{
    const char *rest = text;
    uint64_t ms = 0;

    if (is_word(text, "now") || (quantity_read_duration(&rest, &ms) && is_word(rest, "ago"))) {
        *time_us = now_us > ms * 1000 ? now_us - ms * 1000 : 0;
        return true;
    }
    return parse_absolute(text, time_us);
}
