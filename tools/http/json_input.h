/* json_input - parses a client's JSON with json-c, in the same way with every version of that library.
 *
 * json-c's strict mode takes some text that is not JSON, such as NaN. It also clamps or refuses an integer beyond 64
 * bits. A pass over the text first refuses the former and turns the latter into a real. */
#ifndef DUST_TOOLS_HTTP_JSON_INPUT_H
#define DUST_TOOLS_HTTP_JSON_INPUT_H

#include <stddef.h>
#include <stdint.h>

struct json_object;

struct json_limits {
    uint64_t depth;   /* of arrays and objects within each other */
    uint64_t objects; /* json-c needs almost 1 KB for each, even an empty one */
};

enum json_verdict { JSON_GOOD, JSON_INVALID, JSON_TOO_DEEP, JSON_TOO_MANY_OBJECTS, JSON_NO_MEMORY };

/* `text` has a NUL after its n bytes. With JSON_GOOD the caller owns *value, which is NULL for "null". Every integer
 * in it fits an int64_t exactly. */
enum json_verdict json_input_parse(const char *text, size_t n, struct json_limits limits, struct json_object **value);

#endif
