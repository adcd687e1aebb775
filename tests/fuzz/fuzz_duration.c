/* tools/dust/http/util/duration, duration_parse: a duration in Go's notation. The input is the text. */
#include <inttypes.h>

#include "tests/fuzz/fuzz.h"
#include "tools/dust/http/util/duration.h"

#define UNSET INT64_MIN

/* `text` has no sign, and room for twice its length. */
static void check_arithmetic(char *text, int64_t ns)
{
    size_t n = strlen(text);
    int64_t other = UNSET;
    char plain[32];

    snprintf(plain, sizeof plain, "-%" PRId64 "ns", ns);
    check(ns >= 0 && duration_parse(plain, &other) && other == -ns);
    if (strcmp(text, "0") != 0) {
        memcpy(text + n, text, n);
        text[2 * n] = '\0';
        check(duration_parse(text, &other) ? other / 2 == ns : ns > INT64_MAX / 2);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = must_alloc(size + 1), *twice = must_alloc(2 * size + 1);
    int64_t ns = UNSET;

    if (size != 0) {
        memcpy(text, data, size);
    }
    text[size] = '\0';
    if (duration_parse(text, &ns)) {
        const char *digits = text + (*text == '-' || *text == '+');

        check(ns != UNSET && digits[strspn(digits, "0123456789.nusmh\xc2\xb5\xce\xbc")] == '\0');
        memcpy(twice, digits, strlen(digits) + 1);
        check_arithmetic(twice, *text == '-' ? -ns : ns);
    } else {
        check(ns == UNSET);
    }
    free(twice);
    free(text);
    return 0;
}
