#include "tools/dust/http/sql/parsing.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#define TOO_LARGE 413U
#define UNAVAILABLE 503U
#define LARGE_BODY ((size_t)1 << 20)
#define BODY_BYTES_PER_OBJECT 32U

struct json_limits parsing_limits(uint64_t max_depth, uint64_t max_body)
{
    return (struct json_limits){.depth = max_depth, .objects = max_body / BODY_BYTES_PER_OBJECT};
}

unsigned parsing_no_memory(char error[BODY_ERROR_MAX])
{
    snprintf(error, BODY_ERROR_MAX, "the server has no memory for this request: send fewer statements at a time");
    return UNAVAILABLE;
}

static unsigned parse(const char *text, size_t n, struct json_limits limits, const char *advice,
    struct json_value **root, char error[BODY_ERROR_MAX])
{
    char problem[JSON_PROBLEM_MAX];

    switch (json_input_parse(text, n, limits, root, problem)) {
    case JSON_GOOD:
        return 0;
    case JSON_INVALID:
        snprintf(error, BODY_ERROR_MAX, "invalid JSON body: %s%s", problem, advice);
        return BODY_BAD_REQUEST;
    case JSON_TOO_DEEP:
        snprintf(error, BODY_ERROR_MAX,
            "invalid JSON body: it is nested more than %" PRIu64 " levels deep (see --http-max-depth)", limits.depth);
        return BODY_BAD_REQUEST;
    case JSON_TOO_MANY_OBJECTS:
        snprintf(error, BODY_ERROR_MAX,
            "the body has more than %" PRIu64 " JSON objects: split the request, or raise --http-max-body",
            limits.objects);
        return TOO_LARGE;
    default:
        return parsing_no_memory(error);
    }
}

unsigned parsing_decode(const char *text, size_t n, struct json_limits limits, const char *advice, decode_fn *decode,
    void *out, char error[BODY_ERROR_MAX])
{
    /* The tree takes many times the size of the text, so large bodies are decoded one at a time. */
    static pthread_mutex_t large = PTHREAD_MUTEX_INITIALIZER;
    struct json_value *root = NULL;
    unsigned status;

    if (n >= LARGE_BODY) {
        pthread_mutex_lock(&large);
    }
    status = parse(text, n, limits, advice, &root, error);
    if (status == 0) {
        status = decode(root, out, error);
        free(root);
    }
    if (n >= LARGE_BODY) {
        pthread_mutex_unlock(&large);
    }
    return status;
}
