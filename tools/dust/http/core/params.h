/* params - the parameters in a request's query string, by rqlite's rules.
 *
 * Keys are case-sensitive, and the first of two equal keys counts. */
#ifndef DUST_TOOLS_HTTP_PARAMS_H
#define DUST_TOOLS_HTTP_PARAMS_H

#include "tools/dust/http/core/request.h"

/* A flag is on if its key is present, whatever its value. */
bool param_flag(const struct http_request *r, const char *key);

/* The decoded value: "" for a key without one, NULL if the key is absent. */
const char *param_text(const struct http_request *r, const char *key);

/* The first `room` values of a key that may be repeated. Returns how many there are in all. */
size_t param_texts(const struct http_request *r, const char *key, const char **out, size_t room);

/* A duration in ms, rounded up, or `absent`. A negative one counts as 0. */
uint64_t param_ms(const struct http_request *r, const char *key, uint64_t absent);

/* Checks the parameters whose form is the same on every route. If one is bad, it replies with 400 and returns false. */
bool params_check(struct http_request *r);

#endif
