#include "tools/http/util/dates.h"

#include <stdio.h>
#include <string.h>
#include <time.h>

#define FRACTION_MAX 9u
#define SECONDS_MAX INT64_C(1000000000000)

/* If the text at *p is `before` and a number of two digits up to `max`, it moves past them. */
static bool take(const char **p, const char *before, int max, int *value)
{
    size_t n = strlen(before);
    const char *d = *p + (strncmp(*p, before, n) == 0 ? n : 0);

    if (d != *p + n || d[0] < '0' || d[0] > '9' || d[1] < '0' || d[1] > '9' || (d[0] - '0') * 10 + d[1] - '0' > max) {
        return false;
    }
    *value = (d[0] - '0') * 10 + d[1] - '0';
    *p = d + 2;
    return true;
}

static int days_in(int year, int month)
{
    static const int days[] = {0, 31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};

    return days[month] + (month == 2 && year % 4 == 0 && (year % 100 != 0 || year % 400 == 0));
}

static void format(const struct tm *t, const char *fraction, size_t digits, const char *zone, char out[DATE_MAX])
{
    while (digits > 0 && fraction[digits - 1] == '0') {
        digits--;
    }
    snprintf(out, DATE_MAX, "%04d-%02d-%02dT%02d:%02d:%02d%s%.*s%.6s", t->tm_year + 1900, t->tm_mon + 1, t->tm_mday,
        t->tm_hour, t->tm_min, t->tm_sec, digits > 0 ? "." : "", (int)digits, fraction, zone);
}

bool date_from_text(const char *text, size_t n, char out[DATE_MAX])
{
    const char *p = text, *fraction = "", *zone;
    int century, year, month, hours = 0, minutes = 0;
    struct tm t = {0};
    size_t digits = 0;

    if (!take(&p, "", 99, &century) || !take(&p, "", 99, &year) || !take(&p, "-", 12, &month) ||
        !take(&p, "-", days_in(century * 100 + year, month), &t.tm_mday) || t.tm_mday == 0) {
        return false;
    }
    t.tm_year = century * 100 + year - 1900;
    t.tm_mon = month - 1;
    if (take(&p, " ", 23, &t.tm_hour) || take(&p, "T", 23, &t.tm_hour)) {
        if (!take(&p, ":", 59, &t.tm_min)) {
            return false;
        }
        if (take(&p, ":", 59, &t.tm_sec) && *p == '.') {
            fraction = p + 1;
            digits = strspn(fraction, "0123456789");
            p += digits > 0 && digits <= FRACTION_MAX ? 1 + digits : 0;
        }
    }
    zone = p;
    if (take(&p, "+", 23, &hours) || take(&p, "-", 23, &hours)) {
        if (!take(&p, ":", 59, &minutes)) {
            return false;
        }
    } else {
        p += *p == 'Z';
    }
    if (p != text + n) {
        return false;
    }
    format(&t, fraction, digits, hours != 0 || minutes != 0 ? zone : "Z", out);
    return true;
}

bool date_from_integer(int64_t value, char out[DATE_MAX])
{
    bool in_ms = value > SECONDS_MAX || value < -SECONDS_MAX;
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
