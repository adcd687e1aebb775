#include "tools/dust/http/util/dates.h"

#include <stdio.h>
#include <string.h>
#include <time.h>

#include "tools/dust/common/scan.h"

#define FRACTION_MAX 9u
#define SECONDS_MAX INT64_C(1000000000000)

static bool scan_hours_and_minutes(const char **p, int *hours, int *minutes)
{
    return scan_digits(p, 2, 23, hours) && scan_one_of(p, ":") && scan_digits(p, 2, 59, minutes);
}

static int days_in(int year, int month)
{
    static const int days[] = {0, 31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};

    return days[month] + (month == 2 && year % 4 == 0 && (year % 100 != 0 || year % 400 == 0));
}

/* Writes the time in RFC 3339, without the zeros at the end of its fraction. */
static void format(const struct tm *t, const char *fraction, size_t digits, const char *zone, char out[DATE_MAX])
{
    while (digits > 0 && fraction[digits - 1] == '0') {
        digits--;
    }
    snprintf(out, DATE_MAX, "%04d-%02d-%02dT%02d:%02d:%02d%s%.*s%.6s", t->tm_year + 1900, t->tm_mon + 1, t->tm_mday,
        t->tm_hour, t->tm_min, t->tm_sec, digits > 0 ? "." : "", (int)digits, fraction, zone);
}

/* Parses a date in one of SQLite's text forms, and writes it as RFC 3339. */
bool date_from_text(const char *text, size_t n, char out[DATE_MAX])
{
    const char *p = text, *fraction = "", *zone;
    int year = 0, month = 0, hours = 0, minutes = 0;
    struct tm t = {0};
    size_t digits = 0;
    bool ok = scan_digits(&p, 4, 9999, &year) && scan_one_of(&p, "-") && scan_digits(&p, 2, 12, &month) &&
              scan_one_of(&p, "-") && scan_digits(&p, 2, days_in(year, month), &t.tm_mday) && t.tm_mday != 0;

    t.tm_year = year - 1900;
    t.tm_mon = month - 1;

    /* The time is optional, and so are its seconds and their fraction. */
    if (ok && scan_one_of(&p, " T")) {
        ok = scan_hours_and_minutes(&p, &t.tm_hour, &t.tm_min);
        if (ok && scan_one_of(&p, ":")) {
            ok = scan_digits(&p, 2, 59, &t.tm_sec);
            fraction = p + 1;
            digits = *p == '.' ? strspn(fraction, DIGITS) : 0;
            p += digits > 0 && digits <= FRACTION_MAX ? 1 + digits : 0;
        }
    }

    /* The zone is kept as it was written, but a missing one or an offset of zero becomes Z. */
    zone = p;
    if (ok && !scan_one_of(&p, "Z") && scan_one_of(&p, "+-")) {
        ok = scan_hours_and_minutes(&p, &hours, &minutes);
    }
    if (!ok || p != text + n) {
        return false;
    }
    format(&t, fraction, digits, hours != 0 || minutes != 0 ? zone : "Z", out);
    return true;
}

/* Writes a Unix time, in seconds or milliseconds, as RFC 3339. */
bool date_from_integer(int64_t value, char out[DATE_MAX])
{
    bool in_ms = value > SECONDS_MAX || value < -SECONDS_MAX;

    /* C's division rounds towards zero, but a time before 1970 needs the earlier second and a positive fraction. */
    int ms = in_ms ? (int)(value % 1000 + 1000) % 1000 : 0;
    time_t seconds = (time_t)(in_ms ? value / 1000 - (value % 1000 < 0) : value);
    char fraction[8];
    struct tm t;

    if (gmtime_r(&seconds, &t) == NULL || t.tm_year < -1900 || t.tm_year > 9999 - 1900) {
        return false;
    }
    snprintf(fraction, sizeof fraction, "%03d", ms);
    format(&t, fraction, 3, "Z", out);
    return true;
}
