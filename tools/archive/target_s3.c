/* An S3 bucket as a target. No object is larger than a few megabytes, so each takes a single request. */
#include <pthread.h>
#include <sodium.h>
#include <stdlib.h>
#include <string.h>

#include "tools/archive/s3_reply.h"
#include "tools/archive/s3_request.h"

static struct s3_reply reply_of(const struct s3_client *c)
{
    return (struct s3_reply){(const char *)c->reply.data, (const char *)c->reply.data + c->reply.len};
}

/* A missing bucket has the same status as a missing object. */
static bool object_is_missing(const struct s3_client *c, const struct s3_request *r)
{
    char code[64];

    s3_reply_find(reply_of(c), "Code", code, sizeof code);
    return r->status == 404 && strcmp(code, "NoSuchBucket") != 0;
}

static int get(struct target *t, const char *name, size_t limit, struct buffer *out, struct err *e)
{
    struct s3_client *c = (struct s3_client *)t;
    struct s3_request r = {.method = "GET", .name = name, .object = out, .limit = limit};
    int rv = buffer_reserve(out, 0) ? s3_send(c, &r, e) : out_of_memory(e);

    if (rv != DUST_OK || r.status == 200 || r.status == 206 || r.status == 416) { /* 416: the object is empty */
        return rv;
    }
    return object_is_missing(c, &r) ? DUST_NOTFOUND : s3_failure(c, &r, e);
}

/* For a server without conditional writes. Two writers can still pass this check at the same moment. */
static int check_is_new(struct target *t, const char *name, struct err *e)
{
    struct buffer first = {.data = NULL};
    int rv = get(t, name, 1, &first, e);

    buffer_free(&first);
    return rv == DUST_OK ? err_set(e, DUST_EXISTS, "%s exists", name) : rv == DUST_NOTFOUND ? DUST_OK : rv;
}

static int put(struct target *t, const char *name, const struct buffer *data, enum put_mode mode, struct err *e)
{
    struct s3_client *c = (struct s3_client *)t;
    struct s3_request r = {.method = "PUT", .name = name, .body = data};
    int rv = DUST_OK;

    if (mode == PUT_NEW && !c->lacks_conditions) {
        r.only_if_new = true;
        rv = s3_send(c, &r, e);
        c->lacks_conditions = rv == DUST_OK && r.status == 501;
    }
    if (mode != PUT_NEW || c->lacks_conditions) {
        r.only_if_new = false;
        rv = mode == PUT_NEW ? check_is_new(t, name, e) : DUST_OK;
        rv = rv == DUST_OK ? s3_send(c, &r, e) : rv;
    }
    if (rv != DUST_OK || r.status / 100 == 2) {
        return rv;
    }
    return r.status == 412 ? err_set(e, DUST_EXISTS, "%s exists", name) : s3_failure(c, &r, e);
}

static int remove_object(struct target *t, const char *name, struct err *e)
{
    struct s3_client *c = (struct s3_client *)t;
    struct s3_request r = {.method = "DELETE", .name = name};
    int rv = s3_send(c, &r, e);

    return rv != DUST_OK || r.status / 100 == 2 || object_is_missing(c, &r) ? rv : s3_failure(c, &r, e);
}

/* Asks for the page of keys that begin with `prefix` and follow the key `last`, if that is more than the prefix. */
static int ask_for_page(struct s3_client *c, const char *prefix, const char *last, struct err *e)
{
    static const char start[] = "list-type=2&prefix=", after[] = "&start-after=";
    struct buffer query = {.data = NULL};
    struct s3_request r = {.method = "GET"};
    bool ok = buffer_append(&query, start, strlen(start)) && s3_encode(&query, prefix, false) &&
              (strcmp(last, prefix) == 0 ||
                  (buffer_append(&query, after, strlen(after)) && s3_encode(&query, last, false))) &&
              buffer_append(&query, "", 1);
    int rv;

    r.query = (const char *)query.data;
    rv = ok ? s3_send(c, &r, e) : out_of_memory(e);
    buffer_free(&query);
    return rv != DUST_OK || (r.status == 200 && s3_reply_is_listing(reply_of(c))) ? rv : s3_failure(c, &r, e);
}

static int list(struct target *t, const char *folder, const char *after, listed_fn listed, void *ctx, struct err *e)
{
    struct s3_client *c = (struct s3_client *)t;
    char prefix[S3_KEY_MAX], last[2 * S3_KEY_MAX], key[S3_KEY_MAX], truncated[8] = "true";

    snprintf(prefix, sizeof prefix, "%s%s/", c->settings.prefix, folder);
    snprintf(last, sizeof last, "%s%s", prefix, after);
    while (strcmp(truncated, "true") == 0) {
        int rv = ask_for_page(c, prefix, last, e);
        struct s3_reply reply;
        bool has_moved = false;

        if (rv != DUST_OK) {
            return rv;
        }
        reply = reply_of(c);
        s3_reply_find(reply, "IsTruncated", truncated, sizeof truncated);
        while (s3_reply_next(&reply, "Key", key, sizeof key)) {
            if (strncmp(key, prefix, strlen(prefix)) != 0 || strcmp(key, last) <= 0) {
                continue;
            }
            has_moved = true;
            memcpy(last, key, sizeof key);
            if (!listed(ctx, key + strlen(prefix))) {
                return DUST_OK;
            }
        }
        if (!has_moved && strcmp(truncated, "true") == 0) {
            return err_set(
                e, DUST_IO, "the server's listing of %s does not advance: it must support start-after", folder);
        }
    }
    return DUST_OK;
}

static void close_s3(struct target *t)
{
    struct s3_client *c = (struct s3_client *)t;

    s3_disconnect(c);
    sodium_memzero(&c->settings, sizeof c->settings);
    free(c);
}

static void start_libcurl(void)
{
    curl_global_init(CURL_GLOBAL_DEFAULT);
}

int target_open_s3(const char *url, struct target **out, struct err *e)
{
    static const struct target_methods methods = {NULL, get, put, remove_object, list, close_s3};
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    struct s3_client *c = calloc(1, sizeof *c);
    int rv;

    if (c == NULL) {
        return out_of_memory(e);
    }
    rv = s3_settings_read(url, &c->settings, e);
    if (rv != DUST_OK) {
        free(c);
        return rv;
    }
    pthread_once(&once, start_libcurl);
    c->target.methods = &methods;
    *out = &c->target;
    return DUST_OK;
}
