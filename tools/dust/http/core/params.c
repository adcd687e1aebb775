#include "tools/dust/http/core/params.h"

#include <errno.h>
#include <microhttpd.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/http/core/reply.h"
#include "tools/dust/http/util/duration.h"

#define NS_PER_MS 1000000

struct search {
    const char *key, *value;
    size_t size;
};

static enum MHD_Result compare(
    void *ctx, enum MHD_ValueKind kind, const char *key, size_t key_size, const char *value, size_t size)
{
    struct search *s = ctx;

    (void)kind;
    if (key_size != strlen(s->key) || memcmp(key, s->key, key_size) != 0) {
        return MHD_YES;
    }
    s->value = value != NULL ? value : "";
    s->size = size;
    return MHD_NO;
}

/* Finds the first value of a key. libmicrohttpd's own lookup would ignore the case of keys. */
static struct search find(const struct http_request *r, const char *key)
{
    struct search s = {.key = key};

    MHD_get_connection_values_n(r->connection, MHD_GET_ARGUMENT_KIND, compare, &s);
    return s;
}

const char *param_text(const struct http_request *r, const char *key)
{
    return find(r, key).value;
}

struct collection {
    const char *key, **values;
    size_t n, room;
};

static enum MHD_Result collect(
    void *ctx, enum MHD_ValueKind kind, const char *key, size_t key_size, const char *value, size_t size)
{
    struct collection *c = ctx;
    struct search s = {.key = c->key};

    compare(&s, kind, key, key_size, value, size);
    if (s.value != NULL && c->n++ < c->room) {
        c->values[c->n - 1] = s.value;
    }
    return MHD_YES;
}

size_t param_texts(const struct http_request *r, const char *key, const char **out, size_t room)
{
    struct collection c = {key, out, 0, room};

    MHD_get_connection_values_n(r->connection, MHD_GET_ARGUMENT_KIND, collect, &c);
    return c.n;
}

bool param_flag(const struct http_request *r, const char *key)
{
    return param_text(r, key) != NULL;
}

uint64_t param_ms(const struct http_request *r, const char *key, uint64_t absent)
{
    const char *text = param_text(r, key);
    int64_t ns;

    if (text == NULL || !duration_parse(text, &ns)) {
        return absent;
    }
    return ns > 0 ? ((uint64_t)ns + NS_PER_MS - 1) / NS_PER_MS : 0;
}

static bool is_integer(const char *text)
{
    const char *digits = text + (*text == '-' || *text == '+');

    errno = 0;
    (void)strtoll(text, NULL, 10);
    return *digits != '\0' && digits[strspn(digits, "0123456789")] == '\0' && errno == 0;
}

/* Refuses a request with a malformed duration, integer or `q`, before any handler runs. */
bool params_check(struct http_request *r)
{
    static const char *const durations[] = {"timeout", "freshness", "db_timeout", "linearizable_timeout"};
    static const char *const integers[] = {"retries", "trailing_logs"};
    struct search q = find(r, "q");
    int64_t ns;

    for (size_t i = 0; i < sizeof durations / sizeof durations[0]; i++) {
        const char *text = param_text(r, durations[i]);

        if (text != NULL && !duration_parse(text, &ns)) {
            reply_error(r, MHD_HTTP_BAD_REQUEST, "%s is not a valid duration", durations[i]);
            return false;
        }
    }
    for (size_t i = 0; i < sizeof integers / sizeof integers[0]; i++) {
        const char *text = param_text(r, integers[i]);

        if (text != NULL && !is_integer(text)) {
            reply_error(r, MHD_HTTP_BAD_REQUEST, "%s is not a valid integer", integers[i]);
            return false;
        }
    }
    if (q.value != NULL && q.size == 0) {
        reply_error(r, MHD_HTTP_BAD_REQUEST, "query parameter not set");
    } else if (q.value != NULL && strlen(q.value) != q.size) {
        reply_error(r, MHD_HTTP_BAD_REQUEST, "q contains a NUL character: send such a value as a parameter, by POST");
    } else if (param_flag(r, "freshness_strict") && !param_flag(r, "freshness")) {
        reply_error(r, MHD_HTTP_BAD_REQUEST, "freshness_strict requires freshness");
    }
    return r->status == 0;
}
