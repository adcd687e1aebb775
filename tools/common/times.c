#include "tools/common/times.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include "vfs/util/quantity.h"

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
static bool read_fraction(const char **text, const char *separators, uint64_t *millionths)
{
    *millionths = 0;
    if (!read_one_of(text, separators)) {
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
    if (!read_one_of(text, "+-") || !read_digits(text, 2, &hours) ||
        ((read_one_of(text, ":") || isdigit((unsigned char)**text)) && !read_digits(text, 2, &minutes))) {
        return false;
    }
    *seconds = sign * (hours * 3600 + minutes * 60);
    return hours < 24 && minutes < 60;
}

/* The time of day, with or without seconds and colons. */
static bool read_clock(const char **text, struct tm *tm, uint64_t *millionths)
{
    bool has_colons;

    *millionths = 0;
    if (!read_digits(text, 2, &tm->tm_hour)) {
        return false;
    }
    has_colons = read_one_of(text, ":");
    if (!read_digits(text, 2, &tm->tm_min)) {
        return false;
    }
    if (has_colons ? !read_one_of(text, ":") : !isdigit((unsigned char)**text)) {
        return true;
    }
    return read_digits(text, 2, &tm->tm_sec) && tm->tm_sec <= 60 && read_fraction(text, ".,", millionths);
}

static bool read_year(const char **text, struct tm *tm)
{
    const char *rest = strptime(*text, " %Y", tm);

    *text = rest != NULL ? rest : *text;
    return rest != NULL;
}

/* `date` is a format for strptime, up to the time of day. If it has no year, that comes before or after the zone. */
static bool parse_in_format(const char *text, const char *date, uint64_t *time_us)
{
    bool has_year = strstr(date, "%Y") != NULL;
    struct tm tm = {0}, given;
    uint64_t millionths;
    int64_t seconds;
    int zone;

    text = strptime(text, date, &tm);
    if (text == NULL || !read_clock(&text, &tm, &millionths)) {
        return false;
    }
    has_year = has_year || read_year(&text, &tm);
    if (!read_zone(&text, &zone) || (!has_year && !read_year(&text, &tm)) || tm.tm_year < 0) {
        return false;
    }
    if (has_year && isdigit((unsigned char)text[-1]) && *text == ' ') { /* Go adds the zone's name to its offset */
        text += strspn(text, SPACE);
        text += strspn(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZ");
    }
    tm.tm_sec -= tm.tm_sec == 60; /* a leap second */
    given = tm;
    seconds = (int64_t)timegm(&tm) - zone;
    *time_us = seconds < 0 ? 0 : (uint64_t)seconds * 1000000 + millionths;
    /* timegm makes a date such as 30 February into another one. */
    return is_word(text, "") && tm.tm_mon == given.tm_mon && tm.tm_mday == given.tm_mday &&
           tm.tm_hour == given.tm_hour && tm.tm_min == given.tm_min;
}

/* Seconds since 1970, after an @, as `date` takes them. */
static bool parse_seconds(const char *text, uint64_t *time_us)
{
    uint64_t seconds = 0, millionths;
    size_t n = read_one_of(&text, "@") ? strspn(text, DIGITS) : 0;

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
        "%a, %d %b %Y ", "%a %d %b %Y ", "%d %b %Y ", "%d/%b/%Y:", "%a %b %d "};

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
