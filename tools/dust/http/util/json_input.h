/* json_input - parses a client's JSON. A string comes out exactly as it was sent, or the text is refused.
 *
 * json-c is not used for it. Its values take up to 260 times the size of their text, and its versions differ: 0.16
 * replaces some escaped characters by U+FFFD, 0.18 refuses all but ASCII in its strict mode, and all take NaN and clamp
 * large integers. Here a value takes 16 bytes, so the whole takes at most 9 times the size of the text.
 *
 * As in rqlite, an integer beyond 64 bits becomes a real, and the last of two equal keys counts. A UTF-8 byte order mark
 * is ignored. */
#ifndef DUST_TOOLS_HTTP_JSON_INPUT_H
#define DUST_TOOLS_HTTP_JSON_INPUT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define JSON_PROBLEM_MAX 200

enum json_kind {
    JSON_NULL,
    JSON_BOOLEAN,
    JSON_INTEGER,
    JSON_REAL,
    JSON_OVERFLOW, /* a number that is too large for a real */
    JSON_STRING,
    JSON_ARRAY,
    JSON_OBJECT,
    JSON_KEY,
    JSON_REPEATED_KEY, /* never handed out: an earlier key of the object stands for it */
};

/* The values of a text lie in one array, in the order of the text: each array or object is followed by its contents, and
 * each key by its value. */
struct json_value {
    enum json_kind kind;
    uint32_t size; /* bytes of a string or an overflow; elements of an array; different keys of an object. Of a key: the
                    * distance to the value that counts */
    union {
        int64_t integer;  /* a boolean is 0 or 1 */
        double real;      /* finite */
        const char *text; /* of a string or a key: decoded, with a NUL after it. Of an overflow: in the parsed text */
        size_t extent;    /* of an array or an object: the values in it, at any depth, and itself */
    };
};

struct json_limits {
    uint64_t depth; /* of arrays and objects within each other; the parser recurses that deep */
    uint64_t objects;

    /* For a file that is edited by hand. It may have comments, single quotes, a comma before a closing bracket, any
     * bytes in a string, and text after the value. */
    bool lenient;
};

enum json_verdict { JSON_GOOD, JSON_INVALID, JSON_TOO_DEEP, JSON_TOO_MANY_OBJECTS, JSON_NO_MEMORY };

/* `text` has a NUL after its n bytes. With JSON_GOOD the caller frees *root, which holds all values and their strings. With
 * JSON_INVALID, `problem` says what is wrong and where. */
enum json_verdict json_input_parse(
    const char *text, size_t n, struct json_limits limits, struct json_value **root, char problem[JSON_PROBLEM_MAX]);

/* False for NULL. */
static inline bool json_is(const struct json_value *value, enum json_kind kind)
{
    return value != NULL && value->kind == kind;
}

/* The first element of an array, or key of an object, and the one after `item`. NULL if there is none. */
const struct json_value *json_first(const struct json_value *container);
const struct json_value *json_next(const struct json_value *container, const struct json_value *item);

static inline const struct json_value *json_value_of(const struct json_value *key)
{
    return key + key->size;
}

/* NULL unless `object` is an object that has this key. It may be NULL. */
const struct json_value *json_member(const struct json_value *object, const char *key);

#endif
