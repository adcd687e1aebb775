/* tools/dust/changes/format/cursor, feed_cursor_parse: a place in the change feed. The input is the text. */
#include <regex.h>

#include "tests/fuzz/fuzz.h"
#include "tools/dust/changes/format/cursor.h"

#define UNTOUCHED 0x5a

/* A second parser, written from the format. */
static bool read_cursor(const char *text, struct feed_cursor *out)
{
    static regex_t form;
    static bool is_compiled;
    regmatch_t found[5];
    uint64_t sum, part;

    if (!is_compiled) {
        check(regcomp(&form, "^[0-9]+(-([0-9a-f]{16})(-([0-9]+))?)?$", REG_EXTENDED) == 0);
        is_compiled = true;
    }
    if (regexec(&form, text, 5, found, 0) != 0) {
        return false;
    }
    sum = found[2].rm_so >= 0 ? strtoull(text + found[2].rm_so, NULL, 16) : 0;
    part = found[4].rm_so >= 0 ? strtoull(text + found[4].rm_so, NULL, 10) : 0;
    *out = (struct feed_cursor){strtoull(text, NULL, 10), (uint32_t)(sum >> 32), (uint32_t)sum, (uint32_t)part};
    return out->index <= INT64_MAX && (found[4].rm_so < 0 || (part != 0 && part <= INT32_MAX && out->index != 0));
}

static bool is_same(const struct feed_cursor *a, const struct feed_cursor *b)
{
    return a->index == b->index && a->cluster == b->cluster && a->version == b->version && a->part == b->part;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = must_alloc(size + 1), again[FEED_CURSOR_SIZE];
    struct input in = {data, size};
    struct feed_cursor cursor, other;
    struct err e;
    int rv;

    input_bytes(&in, text, size + 1);
    memset(&cursor, UNTOUCHED, sizeof cursor);
    err_clear(&e);
    rv = feed_cursor_parse(text, &cursor, &e);
    check_err(&e, rv);
    if (read_cursor(text, &other)) {
        check(rv == DUST_OK && is_same(&cursor, &other));
        feed_cursor_format(&cursor, again);
        check(feed_cursor_parse(again, &other, &e) == DUST_OK && is_same(&cursor, &other));
    } else {
        check(rv == DUST_MISUSE && all_are(&cursor, UNTOUCHED, sizeof cursor));
    }
    free(text);
    return 0;
}
