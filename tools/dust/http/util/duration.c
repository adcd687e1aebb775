#include "tools/dust/http/util/duration.h"

#include <errno.h>
#include <stdlib.h>

#include "tools/dust/common/scan.h"

/* The nanoseconds in the unit at *text, which is advanced past it; 0 if there is no such unit. */
static int64_t read_unit(const char **text)
{
    static const struct {
        const char *name;
        int64_t ns;
    } units[] = {{"ns", 1}, {"us", 1000}, {"\xc2\xb5s", 1000}, {"\xce\xbcs", 1000}, {"ms", 1000000}, {"s", 1000000000},
        {"m", 60000000000}, {"h", 3600000000000}};
    size_t n = strcspn(*text, DIGITS ".");

    for (size_t i = 0; i < sizeof units / sizeof units[0]; i++) {
        if (strlen(units[i].name) == n && memcmp(units[i].name, *text, n) == 0) {
            *text += n;
            return units[i].ns;
        }
    }
    return 0;
}

/* Parses one number with its unit, such as "1.5s", and moves *text past it. */
static bool read_term(const char **text, int64_t *ns)
{
    size_t n = strspn(*text, DIGITS);
    const char *fraction = *text + n + ((*text)[n] == '.');
    int64_t whole, unit;

    errno = 0;
    whole = n > 0 ? strtoll(*text, NULL, 10) : 0;
    *text = fraction + strspn(fraction, DIGITS);

    /* The number needs a digit on at least one side of the point. */
    unit = errno == 0 && (n > 0 || *text != fraction) ? read_unit(text) : 0;
    return unit != 0 && !__builtin_mul_overflow(whole, unit, ns) &&
           !__builtin_add_overflow(*ns, scan_fraction(&fraction, unit), ns);
}

bool duration_parse(const char *text, int64_t *ns)
{
    bool negative = *text == '-';
    int64_t total = 0, term;

    scan_one_of(&text, "+-");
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
