/* parsing - parses the JSON body of a request that has SQL, within the server's limits. Any thread. */
#ifndef DUST_TOOLS_HTTP_SQL_PARSING_H
#define DUST_TOOLS_HTTP_SQL_PARSING_H

#include "tools/dust/http/util/json_input.h"

#define BODY_ERROR_MAX 400
#define BODY_BAD_REQUEST 400U

/* Copies what it needs out of the tree. Returns as parsing_decode does. */
typedef unsigned decode_fn(const struct json_value *root, void *out, char error[BODY_ERROR_MAX]);

struct json_limits parsing_limits(uint64_t max_depth, uint64_t max_body);

/* `text` has a NUL after its n bytes. Returns 0, or else an HTTP status, with the text for the client in `error`. `advice`
 * ends that text if the JSON is invalid. */
unsigned parsing_decode(const char *text, size_t n, struct json_limits limits, const char *advice, decode_fn *decode,
    void *out, char error[BODY_ERROR_MAX]);

/* Returns the status. */
unsigned parsing_no_memory(char error[BODY_ERROR_MAX]);

#endif
