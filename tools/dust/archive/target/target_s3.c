/* An S3 bucket as a target. No object is larger than a few megabytes, so each takes a single request. */
#include <sodium.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "tools/dust/archive/target/s3_request.h"

#define PAGE_TOKEN_MAX 4096
#define PROBE_BYTES 256       /* enough to tell an error document from an object */
#define IDLE_PAGES_MAX 100000 /* in a row without a new key; each may have passed a thousand deleted objects */

#define STATUS_PRECONDITION_FAILED 412
#define STATUS_BAD_RANGE 416 /* for a range from 0: the object is empty */
#define STATUS_NOT_IMPLEMENTED 501

/* Decides whether the reply says that the object does not exist. The status is not enough: a missing bucket has the
 * same, and so has any path on a server that is not S3. */
static bool object_is_missing(const struct s3_client *c, const struct s3_request *r)
{
    return r->status == 404 && s3_error_is(c, "NoSuchKey");
}

static int get(struct target *t, const char *name, size_t limit, struct buffer *out, struct err *e)
{
    struct s3_client *c = (struct s3_client *)t;
    struct s3_request r = {.method = "GET", .name = name, .object = out, .limit = limit};
    int rv = buffer_reserve(out, 0) ? s3_send(c, &r, e) : out_of_memory(e);

    if (rv != DUST_OK || s3_has_succeeded(&r) || r.status == STATUS_BAD_RANGE) {
        return rv;
    }
    return object_is_missing(c, &r) ? DUST_NOTFOUND : s3_failure(c, &r, e);
}

/* Checks that an object does not exist, for a server without conditional writes. Two writers can still pass this check
 * at the same moment. */
static int check_is_new(struct target *t, const char *name, struct err *e)
{
    struct buffer first = {.data = NULL};
    int rv = get(t, name, PROBE_BYTES, &first, e);

    buffer_free(&first);
    return rv == DUST_OK ? err_set(e, DUST_EXISTS, "%s exists", name) : rv == DUST_NOTFOUND ? DUST_OK : rv;
}

static bool refuses_condition(const struct s3_client *c, const struct s3_request *r)
{
    char code[S3_CODE_MAX], problem[S3_PROBLEM_MAX];

    s3_reply_problem(s3_reply_of(&c->web.reply), "", code, problem);
    return r->status == STATUS_NOT_IMPLEMENTED ||
           (r->status == 400 && (strcmp(code, "NotImplemented") == 0 || strcasestr(problem, "If-None-Match") != NULL));
}

/* Stores an object. For PUT_NEW it uses a conditional write, unless the server has refused one before. */
static int put(struct target *t, const char *name, const struct buffer *data, enum put_mode mode, struct err *e)
{
    struct s3_client *c = (struct s3_client *)t;
    struct s3_request r = {.method = "PUT", .name = name, .body = data};
    int rv = DUST_OK;

    if (mode == PUT_NEW && !c->lacks_conditions) {
        r.only_if_new = true;
        rv = s3_send(c, &r, e);
        c->lacks_conditions = rv == DUST_OK && refuses_condition(c, &r);
    }

    /* This also repeats the request whose condition has just been refused. */
    if (mode != PUT_NEW || c->lacks_conditions) {
        r.only_if_new = false;
        rv = mode == PUT_NEW ? check_is_new(t, name, e) : DUST_OK;
        if (rv == DUST_OK) {
            rv = s3_send(c, &r, e);
        }
    }
    if (rv != DUST_OK || s3_has_succeeded(&r)) {
        return rv;
    }
    return r.status == STATUS_PRECONDITION_FAILED ? err_set(e, DUST_EXISTS, "%s exists", name) : s3_failure(c, &r, e);
}

static int remove_object(struct target *t, const char *name, struct err *e)
{
    struct s3_client *c = (struct s3_client *)t;
    struct s3_request r = {.method = "DELETE", .name = name};
    int rv = s3_send(c, &r, e);

    return rv != DUST_OK || s3_has_succeeded(&r) || object_is_missing(c, &r) ? rv : s3_failure(c, &r, e);
}

/* ---- listings ---- */

struct pages {
    char prefix[S3_KEY_MAX];
    char start[2 * S3_KEY_MAX];  /* the key after which the server is asked to begin, or the prefix */
    char first[2 * S3_KEY_MAX];  /* the same for the whole listing */
    char last[2 * S3_KEY_MAX];   /* the last key that was passed on, or `first` */
    char token[PAGE_TOKEN_MAX];  /* for the next page, or empty */
    char marked[PAGE_TOKEN_MAX]; /* an earlier token, by which a circle is noticed */
    unsigned idle;               /* pages since the last new key */
    bool wants_folders;          /* instead of objects */
    bool is_done;
};

/* Requests the next page of a listing, and leaves it in the client's reply. */
static int ask_for_page(struct s3_client *c, const struct pages *p, struct err *e)
{
    struct buffer query = {.data = NULL};
    struct s3_request r = {.method = "GET"};
    bool ok = true;
    int rv;

    /* The signature needs the parameters in alphabetical order. */
    if (p->token[0] != '\0') {
        ok = append_texts(&query, "continuation-token=", NULL) && url_encode(&query, p->token, false) &&
             append_texts(&query, "&", NULL);
    }
    if (ok && p->wants_folders) {
        ok = append_texts(&query, "delimiter=%2F&", NULL);
    }
    if (ok) {
        ok = append_texts(&query, "list-type=2&prefix=", NULL) && url_encode(&query, p->prefix, false);
    }
    if (ok && strcmp(p->start, p->prefix) != 0) {
        ok = append_texts(&query, "&start-after=", NULL) && url_encode(&query, p->start, false);
    }

    r.query = (const char *)query.data;
    rv = ok ? s3_send(c, &r, e) : out_of_memory(e);
    buffer_free(&query);
    if (rv != DUST_OK || (s3_has_succeeded(&r) && s3_reply_is_listing(s3_reply_of(&c->web.reply)))) {
        return rv;
    }
    if (s3_has_succeeded(&r) && s3_reply_is_cut_listing(s3_reply_of(&c->web.reply))) {
        r.reply = S3_BODY_CUT_LISTING;
    }
    return s3_failure(c, &r, e);
}

static int bad_listing(const struct pages *p, const char *fault, struct err *e)
{
    return err_set(
        e, DUST_IO, "the server's listing of %.300s %s. Use a server that implements ListObjectsV2", p->prefix, fault);
}

/* A restore cannot read such an object for hours. It is listed as empty, so that the checks take it for damaged. */
static bool is_in_cold_storage(struct s3_reply object)
{
    char name[24];

    return s3_reply_find(object, "StorageClass", name, sizeof name) &&
           (strcmp(name, "GLACIER") == 0 || strcmp(name, "DEEP_ARCHIVE") == 0);
}

/* Returns the size that a listing gives for an object, or SIZE_UNLISTED. `rest` is what follows the object's key. */
static uint64_t listed_size(struct s3_reply rest)
{
    char text[24];

    rest.end = memmem(rest.at, (size_t)(rest.end - rest.at), "</Contents>", strlen("</Contents>"));
    if (rest.end == NULL || !s3_reply_find(rest, "Size", text, sizeof text)) {
        return SIZE_UNLISTED;
    }
    return is_in_cold_storage(rest) ? 0 : strtoull(text, NULL, 10);
}

/* Passes the new keys of one page to the callback. */
static int read_keys(struct pages *p, struct s3_reply reply, listed_fn listed, void *ctx, struct err *e)
{
    size_t prefix_len = strlen(p->prefix);
    char key[S3_KEY_MAX];

    p->idle++;
    while (!p->is_done && s3_reply_next(&reply, "Key", key, sizeof key)) {
        /* A key that does not fit the request is an error: to pass over it could make a full folder look empty. */
        if (strncmp(key, p->prefix, prefix_len) != 0) {
            return bad_listing(p, "has keys from elsewhere", e);
        }

        /* Skip the keys up to the start, a repeat of the last one, and the objects in subfolders. */
        if (strcmp(key, p->first) <= 0 || strcmp(key, p->last) == 0 || strchr(key + prefix_len, '/') != NULL) {
            continue;
        }
        if (strcmp(key, p->last) < 0) {
            return bad_listing(p, "is out of order, or does not advance", e);
        }
        p->idle = 0;
        memcpy(p->last, key, sizeof key);
        p->is_done = !listed(ctx, key + prefix_len, listed_size(reply));
    }
    return DUST_OK;
}

/* Passes the new folders that the elements of this name show to the callback. */
static int read_folders_in(
    struct pages *p, struct s3_reply reply, const char *element, listed_fn listed, void *ctx, struct err *e)
{
    size_t prefix_len = strlen(p->prefix);
    char key[S3_KEY_MAX + 1];

    while (!p->is_done && s3_reply_next(&reply, element, key, S3_KEY_MAX)) {
        char *slash;

        if (strncmp(key, p->prefix, prefix_len) != 0) {
            return bad_listing(p, "has keys from elsewhere", e);
        }
        slash = strchr(key + prefix_len, '/');
        if (slash != NULL) {
            *slash = '\0';
            p->is_done = !listed(ctx, key + prefix_len, SIZE_UNLISTED);
            memcpy(slash, "0", sizeof "0"); /* the character after the slash, so that this follows all of the folder */
        }
        if (strcmp(key, p->last) > 0) {
            p->idle = 0;
            memcpy(p->last, key, sizeof key);
        }
    }
    return DUST_OK;
}

/* Passes the folders of one page to the callback. A server that ignores the delimiter shows them only in its keys. */
static int read_folders(struct pages *p, struct s3_reply reply, listed_fn listed, void *ctx, struct err *e)
{
    struct s3_reply common = reply;
    char unused[1];
    int rv;

    p->idle++;
    rv = read_folders_in(p, reply, "Key", listed, ctx, e);
    if (rv == DUST_OK && s3_reply_next(&common, "CommonPrefixes", unused, sizeof unused)) {
        rv = read_folders_in(p, common, "Prefix", listed, ctx, e);
    }
    return rv;
}

/* Ends the listing, or prepares the request for its next page. It fails if the server makes no progress. A page may be
 * empty and yet not the last, as where a bucket with versions has many deleted objects. */
static int find_next_page(struct pages *p, struct s3_reply reply, struct err *e)
{
    char truncated[8];

    s3_reply_find(reply, "IsTruncated", truncated, sizeof truncated);
    s3_reply_find(reply, "NextContinuationToken", p->token, sizeof p->token);
    if (truncated[0] != '\0' ? strcasecmp(truncated, "false") == 0 : p->token[0] == '\0') {
        p->is_done = true;
        return DUST_OK;
    }
    if (p->token[0] == '\0' || strlen(p->token) == sizeof p->token - 1) { /* go on after the last key instead */
        p->token[0] = '\0';
        memcpy(p->start, p->last, sizeof p->start);
        return p->idle == 0 ? DUST_OK : bad_listing(p, "does not advance", e);
    }
    if (p->idle != 0 && (strcmp(p->token, p->marked) == 0 || p->idle == IDLE_PAGES_MAX)) {
        return bad_listing(p, "does not advance", e);
    }
    if ((p->idle & (p->idle - 1)) == 0) { /* at 0 and each power of 2, which finds a circle of any length */
        memcpy(p->marked, p->token, sizeof p->marked);
    }
    return DUST_OK;
}

/* Passes the objects of a folder to the callback, page by page. */
static int list(struct target *t, const char *folder, const char *after, listed_fn listed, void *ctx, struct err *e)
{
    struct s3_client *c = (struct s3_client *)t;
    struct pages p = {.wants_folders = folder[0] == '\0'};
    int rv = DUST_OK;

    snprintf(p.prefix, sizeof p.prefix, "%s%s%s", c->settings.prefix, folder, p.wants_folders ? "" : "/");
    snprintf(p.first, sizeof p.first, "%s%s", p.prefix, after);
    memcpy(p.start, p.first, sizeof p.start);
    memcpy(p.last, p.first, sizeof p.last);
    while (rv == DUST_OK && !p.is_done) {
        rv = ask_for_page(c, &p, e);
        if (rv == DUST_OK) {
            rv = (p.wants_folders ? read_folders : read_keys)(&p, s3_reply_of(&c->web.reply), listed, ctx, e);
        }
        if (rv == DUST_OK && !p.is_done) {
            rv = find_next_page(&p, s3_reply_of(&c->web.reply), e);
        }
    }
    return rv;
}

/* ---- the handle ---- */

/* Checks that the credentials in the files still work, by reading them afresh and fetching the start of `name`. */
int s3_check_credentials(struct target *t, const char *name, struct err *e)
{
    struct s3_client *c = (struct s3_client *)t;
    struct credential_cache *shared = c->cache;
    struct buffer first = {.data = NULL};
    int rv;

    if (!credential_cache_is_from_file(shared)) {
        return DUST_OK; /* variables cannot change, and the other sources are asked again before an expiry */
    }
    /* With a cache of its own, so that the uploads keep the credentials that work. */
    c->cache = credential_cache_new(&c->settings.choice);
    rv = c->cache != NULL ? target_get(t, name, PROBE_BYTES, &first, e) : out_of_memory(e);
    credential_cache_free(c->cache);
    c->cache = shared;
    buffer_free(&first);
    return rv;
}

static void close_s3(struct target *t)
{
    struct s3_client *c = (struct s3_client *)t;

    web_client_close(&c->web);
    sodium_memzero(&c->keys, sizeof c->keys);
    free(c);
}

/* Makes the handle for an s3:// URL from its settings. It makes no request. */
int target_open_s3(const char *url, struct target **out, struct err *e)
{
    static const struct target_methods methods = {NULL, get, put, remove_object, list, close_s3};
    struct s3_client *c = calloc(1, sizeof *c);
    int rv;

    if (c == NULL) {
        return out_of_memory(e);
    }
    rv = s3_settings_read(url, &c->settings, e);
    if (rv == DUST_OK && (c->cache = credential_cache_for(&c->settings.choice)) == NULL) {
        rv = out_of_memory(e);
    }
    if (rv != DUST_OK) {
        free(c);
        return rv;
    }
    c->target.methods = &methods;
    *out = &c->target;
    return DUST_OK;
}
