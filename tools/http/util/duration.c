#include "tools/http/util/duration.h"

#include <string.h>

static bool is_digit(char c)
{
    return c >= '0' && c <= '9';
}

/* The nanoseconds in the unit at *text, which is advanced past it; 0 if there is no such unit. */
static int64_t read_unit(const char **text)
{
    static const struct {
        const char *name;
        int64_t ns;
    } units[] = {{"ns", 1}, {"us", 1000}, {"\xc2\xb5s", 1000}, {"\xce\xbcs", 1000}, {"ms", 1000000}, {"s", 1000000000},
        {"m", 60000000000}, {"h", 3600000000000}};
    size_t n = strcspn(*text, "0123456789.");

    for (size_t i = 0; i < sizeof units / sizeof units[0]; i++) {
        if (strlen(units[i].name) == n && memcmp(units[i].name, *text, n) == 0) {
            *text += n;
            return units[i].ns;
        }
    }
    return 0;
}

/* One number with its unit. */
static bool read_term(const char **text, int64_t *ns)
{
    const char *at = *text;
    int64_t whole = 0, unit;
    double fraction = 0, scale = 1;
    bool has_digits = false;

    for (; is_digit(*at); at++) {
        if (__builtin_mul_overflow(whole, 10, &whole) || __builtin_add_overflow(whole, *at - '0', &whole)) {
            return false;
        }
        has_digits = true;
    }
    for (at += *at == '.'; is_digit(*at); at++) {
        if (scale < 1e15) {
            fraction = fraction * 10 + (*at - '0');
            scale *= 10;
        }
        has_digits = true;
    }
    unit = read_unit(&at);
    *text = at;
    return has_digits && unit != 0 && !__builtin_mul_overflow(whole, unit, ns) &&
           !__builtin_add_overflow(*ns, (int64_t)(fraction * ((double)unit / scale)), ns);
}

bool duration_parse(const char *text, int64_t *ns)
{
    bool negative = *text == '-';
    int64_t total = 0, term;

    text += *text == '-' || *text == '+';
    if (strcmp(text, "0") != 0) {
        do {
            if (!read_term(&text, &term) || __builtin_add_overflow(total, term, &total)) {
                return false;
            }
        } while (*text != '\0');
    }
    *ns = negative ? -total : total;
    return true;
}
