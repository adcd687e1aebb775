/* json_input - parses JSON into json-c's values. A string comes out exactly as it was sent, or the text is refused.
 *
 * json-c's own parser is not used for a client's text, because its versions differ: 0.16 replaces some escaped
 * characters by U+FFFD, 0.18 refuses all but ASCII in its strict mode, and all take NaN and clamp large integers.
 *
 * As in rqlite, an integer beyond 64 bits becomes a real, and the last of two equal keys counts. */
#ifndef DUST_TOOLS_HTTP_JSON_INPUT_H
#define DUST_TOOLS_HTTP_JSON_INPUT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define JSON_PROBLEM_MAX 200

struct json_object;

struct json_limits {
    uint64_t depth;   /* of arrays and objects within each other; the parser recurses that deep */
    uint64_t objects; /* json-c needs almost 1 KB for each, even an empty one */

    /* For a file that is edited by hand. It may have comments, single quotes, a comma before a closing bracket, any
     * bytes in a string, and text after the value. */
    bool lenient;
};

enum json_verdict { JSON_GOOD, JSON_INVALID, JSON_TOO_DEEP, JSON_TOO_MANY_OBJECTS, JSON_NO_MEMORY };

/* `text` has a NUL after its n bytes. With JSON_GOOD the caller owns *value, which is NULL for "null". A number that is
 * too large for a real is infinite there. With JSON_INVALID, `problem` says what is wrong and where. */
enum json_verdict json_input_parse(
    const char *text, size_t n, struct json_limits limits, struct json_object **value, char problem[JSON_PROBLEM_MAX]);

#endif
