#include "raft/identity/start_values.h"
#include "vfs/util/wall_clock.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define ESCAPE_SIZE (sizeof "\\u0000" - 1)
#define AGE_JITTER_MS 2000 /* ages come in whole seconds, and a moment late */
#define NUMBER_SIZE 24

/* Returns where the value begins, or NULL. No value has a quote, so none can be taken for a name. */
static const char *find(const char *values, const char *name)
{
    char key[64];
    const char *at;

    snprintf(key, sizeof key, "\"%s\":\"", name);
    at = strstr(values, key);
    return at != NULL ? at + strlen(key) : NULL;
}

static bool is_plain(char c)
{
    return (unsigned char)c >= ' ' && c != '"' && c != '\\';
}

static size_t pair_length(const char *name, const char *value)
{
    size_t n = strlen(name) + strlen(",\"\":\"\"");

    for (const char *c = value; *c != '\0'; c++) {
        n += is_plain(*c) ? 1 : ESCAPE_SIZE;
    }
    return n;
}

/* Writes the pair after a comma, and without a NUL. */
static void write_pair(char *to, const char *name, const char *value)
{
    to += sprintf(to, ",\"%s\":\"", name);
    for (const char *c = value; *c != '\0'; c++) {
        to += sprintf(to, is_plain(*c) ? "%c" : "\\u%04x", *c);
    }
    *to = '"';
}

/* A value keeps its place, so that setting the same ones again gives the same text. */
bool start_values_set(char values[START_VALUES_SIZE], const char *name, const char *value)
{
    const char *old = find(values, name);
    size_t end = values[0] != '\0' ? strlen(values) - 1 : 0; /* without the closing brace */
    size_t from = old != NULL ? (size_t)(old - values) - strlen(name) - strlen(",\"\":\"") : end;
    size_t to = old != NULL ? (size_t)(strchr(old, '"') + 1 - values) : end;
    size_t length = value != NULL && value[0] != '\0' ? pair_length(name, value) : 0;
    size_t total = from + length + end - to;

    if (total + sizeof "}" > START_VALUES_SIZE) {
        return false;
    }

    /* While the pairs are moved, each begins with a comma. That of the first then becomes the opening brace. */
    values[0] = ',';
    memmove(values + from + length, values + to, end - to);
    if (length != 0) {
        write_pair(values + from, name, value);
    }
    memcpy(values + total, "}", sizeof "}");
    values[0] = total != 0 ? '{' : '\0';
    return true;
}

bool start_values_set_number(char values[START_VALUES_SIZE], const char *name, long long number)
{
    char text[NUMBER_SIZE];

    snprintf(text, sizeof text, "%lld", number);
    return start_values_set(values, name, number != 0 ? text : NULL);
}

bool start_values_set_age(char values[START_VALUES_SIZE], const char *name, uint64_t age_ms)
{
    long long began_ms = age_ms != 0 ? (long long)(wall_clock_us() / 1000 - age_ms) : 0;

    return llabs(began_ms - start_number(values, name)) <= AGE_JITTER_MS ||
           start_values_set_number(values, name, began_ms);
}

const char *start_value(const char *values, const char *name, char *out, size_t size)
{
    const char *at = find(values, name);
    size_t n = 0;

    while (at != NULL && *at != '\0' && *at != '"' && n + 1 < size) {
        if (*at == '\\' && strnlen(at, ESCAPE_SIZE) == ESCAPE_SIZE) {
            out[n++] = (char)strtol((char[]){at[4], at[5], '\0'}, NULL, 16);
            at += ESCAPE_SIZE;
        } else {
            out[n++] = *at++;
        }
    }
    out[n] = '\0';
    return out;
}

long long start_number(const char *values, const char *name)
{
    const char *at = find(values, name);

    return at != NULL ? strtoll(at, NULL, 10) : 0;
}

uint64_t start_age_ms(const char *values, const char *name, int64_t ahead_ms)
{
    uint64_t now_ms = wall_clock_us() / 1000 + (uint64_t)ahead_ms;
    long long began_ms = start_number(values, name);

    return began_ms > 0 && (uint64_t)began_ms < now_ms ? now_ms - (uint64_t)began_ms : 0;
}
