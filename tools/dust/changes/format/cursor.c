#include "tools/dust/changes/format/cursor.h"

#include <inttypes.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define CHECK_DIGITS 16

/* Parses a decimal number of at most `most`, and moves *at past it. */
static bool take_number(const char **at, uint64_t most, uint64_t *out)
{
    const char *start = *at;

    for (*out = 0; **at >= '0' && **at <= '9'; ++*at) {
        unsigned digit = (unsigned)(**at - '0');

        if (*out > (most - digit) / 10) {
            return false;
        }
        *out = *out * 10 + digit;
    }
    return *at != start;
}

/* Parses the hexadecimal digits that have the beginnings of the cluster's id and the transaction's. */
static bool take_check(const char **at, uint64_t *out)
{
    if (strspn(*at, "0123456789abcdef") != CHECK_DIGITS) {
        return false;
    }
    *out = strtoull(*at, NULL, 16);
    *at += CHECK_DIGITS;
    return true;
}

/* Parses a cursor of the form INDEX, INDEX-CHECK or INDEX-CHECK-PART. */
int feed_cursor_parse(const char *text, struct feed_cursor *out, struct err *e)
{
    uint64_t index, check = 0, part = 0;
    const char *at = text;
    bool is_valid = take_number(&at, INT64_MAX, &index);

    if (is_valid && *at == '-') {
        at++;
        is_valid = take_check(&at, &check);
    }
    if (is_valid && *at == '-') {
        at++;
        is_valid = take_number(&at, INT32_MAX, &part) && part != 0 && index != 0;
    }
    if (!is_valid || *at != '\0') {
        return err_set(e, DUST_MISUSE,
            "\"%.80s\" is not a cursor. Give the \"cursor\" of an event, or 0 for the oldest event that is kept", text);
    }
    *out = (struct feed_cursor){index, (uint32_t)(check >> 32), (uint32_t)check, (uint32_t)part};
    return DUST_OK;
}

void feed_cursor_format(const struct feed_cursor *c, char out[FEED_CURSOR_SIZE])
{
    int n = snprintf(out, FEED_CURSOR_SIZE, "%" PRIu64 "-%08" PRIx32 "%08" PRIx32, c->index, c->cluster, c->version);

    if (c->part != 0) {
        snprintf(out + n, FEED_CURSOR_SIZE - (size_t)n, "-%" PRIu32, c->part);
    }
}
