#include "tools/http/json_input.h"

#include <json-c/json.h>
#include <limits.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

#define DIGITS "0123456789"
#define REAL_SUFFIX ".0"

struct scan {
    uint64_t depth, deepest, objects;
    size_t huge;  /* integers beyond 64 bits */
    char *copy;   /* if not NULL, it gets the text with REAL_SUFFIX after each of those */
    size_t taken; /* bytes of the text that are in the copy */
};

/* Returns the byte after the closing quote, or NULL if there is none or the string holds a control character. */
static const char *skip_string(const char *p)
{
    for (p++; *p != '"'; p++) {
        p += *p == '\\';
        if ((unsigned char)*p < ' ') {
            return NULL;
        }
    }
    return p + 1;
}

static const char *skip_digits(const char *p)
{
    size_t n = strspn(p, DIGITS);

    return n > 0 ? p + n : NULL;
}

/* Returns the byte after the number, or NULL if JSON does not allow its form. */
static const char *skip_number(const char *p, bool *huge)
{
    const char *limit = *p == '-' ? "9223372036854775808" : "9223372036854775807";
    const char *digits = p + (*p == '-'), *end = skip_digits(digits);
    size_t n = end != NULL ? (size_t)(end - digits) : 0;

    if (end == NULL || (*digits == '0' && n > 1)) {
        return NULL;
    }
    p = *end == '.' ? skip_digits(end + 1) : end;
    if (p != NULL && (*p == 'e' || *p == 'E')) {
        p = skip_digits(p + 1 + (p[1] == '+' || p[1] == '-'));
    }
    *huge = p == end && (n > strlen(limit) || (n == strlen(limit) && memcmp(digits, limit, n) > 0));
    return p != NULL && (*p == '\0' || strchr(",]} \t\r\n", *p) != NULL) ? p : NULL;
}

static void copy_until(struct scan *s, const char *text, const char *end, const char *suffix)
{
    if (s->copy != NULL) {
        size_t n = (size_t)(end - text) - s->taken;

        s->copy = stpcpy(mempcpy(s->copy, text + s->taken, n), suffix);
        s->taken += n;
    }
}

/* Looks at each token by itself. Their order is left to json-c. */
static bool scan(struct scan *s, const char *text, size_t n)
{
    const char *p = text;

    while (p != NULL && *p != '\0') {
        bool huge = false;

        if (*p == '"') {
            p = skip_string(p);
        } else if (*p == '-' || (*p >= '0' && *p <= '9')) {
            p = skip_number(p, &huge);
        } else if (*p == '[' || *p == '{') {
            s->objects += *p++ == '{';
            s->deepest += s->depth++ == s->deepest;
        } else if (*p == ']' || *p == '}') {
            p = s->depth-- > 0 ? p + 1 : NULL;
        } else {
            p = strchr(",: \t\r\ntruefalsn", *p) != NULL ? p + 1 : NULL;
        }
        if (p != NULL && huge) {
            s->huge++;
            copy_until(s, text, p, REAL_SUFFIX);
        }
    }
    copy_until(s, text, text + n, "");
    return p == text + n;
}

static enum json_verdict parse(const char *text, size_t n, uint64_t depth, struct json_object **value)
{
    struct json_tokener *tokener = json_tokener_new_ex((int)depth + 1);
    struct json_object *parsed;
    bool good;

    if (tokener == NULL) {
        return JSON_NO_MEMORY;
    }
    json_tokener_set_flags(tokener, JSON_TOKENER_STRICT | JSON_TOKENER_VALIDATE_UTF8);
    parsed = json_tokener_parse_ex(tokener, text, (int)n + 1);
    good = json_tokener_get_error(tokener) == json_tokener_success && json_tokener_get_parse_end(tokener) >= n;
    json_tokener_free(tokener);
    if (!good) {
        json_object_put(parsed);
        return JSON_INVALID;
    }
    *value = parsed;
    return JSON_GOOD;
}

enum json_verdict json_input_parse(const char *text, size_t n, struct json_limits limits, struct json_object **value)
{
    struct scan first = {0}, second = {0};
    enum json_verdict verdict;
    size_t grown;
    char *copy;

    if (!scan(&first, text, n)) {
        return JSON_INVALID;
    }
    if (first.deepest > limits.depth) {
        return JSON_TOO_DEEP;
    }
    if (first.objects > limits.objects) {
        return JSON_TOO_MANY_OBJECTS;
    }
    grown = n + first.huge * strlen(REAL_SUFFIX);
    if (grown >= INT_MAX) {
        return JSON_NO_MEMORY;
    }
    if (first.huge == 0) {
        return parse(text, n, first.deepest, value);
    }
    copy = second.copy = malloc(grown + 1);
    if (copy == NULL) {
        return JSON_NO_MEMORY;
    }
    scan(&second, text, n);
    verdict = parse(copy, grown, first.deepest, value);
    free(copy);
    return verdict;
}
