/* libcurl 7.88 signs the URL as it is given, and does not hash the body. So this file does both. */
#include "tools/archive/s3_request.h"

#include <sodium.h>
#include <stdlib.h>
#include <string.h>

#include "tools/archive/s3_reply.h"

#define CONNECT_MS 5000L
#define STALL_SECONDS 10L /* at less than STALL_BYTES a second */
#define STALL_BYTES 256L
#define POLL_MS 50
#define REPLY_MAX ((size_t)8 << 20)
#define RANGE_MAX 4096 /* a smaller limit is sent to the server */

struct transfer {
    struct s3_client *client;
    struct s3_request *request;
    size_t sent;
    bool is_cut; /* the object is longer than the limit */
    char error[CURL_ERROR_SIZE];
};

bool s3_encode(struct buffer *url, const char *text, bool keep_slashes)
{
    bool ok = true;

    for (const unsigned char *c = (const unsigned char *)text; ok && *c != '\0'; c++) {
        bool is_plain = (*c >= '0' && *c <= '9') || ((*c | 0x20) >= 'a' && (*c | 0x20) <= 'z') ||
                        strchr("-._~", *c) != NULL || (*c == '/' && keep_slashes);
        char escape[4];

        snprintf(escape, sizeof escape, "%%%02X", *c);
        ok = is_plain ? buffer_append(url, c, 1) : buffer_append(url, escape, 3);
    }
    return ok;
}

static bool make_url(const struct s3_settings *s, const struct s3_request *r, struct buffer *url)
{
    return buffer_append(url, s->base, strlen(s->base)) && buffer_append(url, "/", 1) &&
           (r->name == NULL || (s3_encode(url, s->prefix, true) && s3_encode(url, r->name, true))) &&
           (r->query == NULL || (buffer_append(url, "?", 1) && buffer_append(url, r->query, strlen(r->query)))) &&
           buffer_append(url, "", 1);
}

static bool add_header(struct curl_slist **headers, const char *name, const char *value)
{
    char line[S3_TOKEN_MAX + 64];
    struct curl_slist *longer;

    snprintf(line, sizeof line, "%s: %s", name, value);
    longer = curl_slist_append(*headers, line);
    *headers = longer != NULL ? longer : *headers;
    return longer != NULL;
}

static bool make_headers(const struct s3_settings *s, const struct s3_request *r, struct curl_slist **headers)
{
    uint8_t hash[crypto_hash_sha256_BYTES];
    char hex[2 * sizeof hash + 1];

    crypto_hash_sha256(hash, r->body != NULL ? r->body->data : (const uint8_t *)"", r->body != NULL ? r->body->len : 0);
    return add_header(headers, "x-amz-content-sha256", sodium_bin2hex(hex, sizeof hex, hash, sizeof hash)) &&
           (s->token[0] == '\0' || add_header(headers, "x-amz-security-token", s->token)) &&
           (!r->only_if_new || add_header(headers, "If-None-Match", "*"));
}

/* ---- the bodies ---- */

static size_t on_data(char *data, size_t one, size_t len, void *ctx)
{
    struct transfer *t = ctx;
    struct buffer *object = t->request->object;
    long status = 0;

    (void)one;
    curl_easy_getinfo(t->client->curl, CURLINFO_RESPONSE_CODE, &status);
    if (object == NULL || status / 100 != 2) {
        return t->client->reply.len + len <= REPLY_MAX && buffer_append(&t->client->reply, data, len) ? len : 0;
    }
    if (len > t->request->limit - object->len) {
        t->is_cut = buffer_append(object, data, t->request->limit - object->len);
        return 0;
    }
    return buffer_append(object, data, len) ? len : 0;
}

static size_t on_upload(char *out, size_t one, size_t room, void *ctx)
{
    struct transfer *t = ctx;
    size_t left = t->request->body->len - t->sent, len = left < room ? left : room;

    (void)one;
    memcpy(out, t->request->body->data + t->sent, len);
    t->sent += len;
    return len;
}

/* libcurl sends the body again if the server had closed the idle connection. */
static int on_rewind(void *ctx, curl_off_t offset, int origin)
{
    struct transfer *t = ctx;

    if (origin != SEEK_SET || offset != 0) {
        return CURL_SEEKFUNC_CANTSEEK;
    }
    t->sent = 0;
    return CURL_SEEKFUNC_OK;
}

/* ---- the request ---- */

static void set_connection_options(struct s3_client *c)
{
    const char *certificates = getenv("AWS_CA_BUNDLE");
    char signature[128];

    snprintf(signature, sizeof signature, "aws:amz:%s:s3", c->settings.region);
    curl_easy_setopt(c->curl, CURLOPT_AWS_SIGV4, signature);
    curl_easy_setopt(c->curl, CURLOPT_USERNAME, c->settings.access_key);
    curl_easy_setopt(c->curl, CURLOPT_PASSWORD, c->settings.secret_key);
    curl_easy_setopt(c->curl, CURLOPT_USERAGENT, "dust");
    curl_easy_setopt(c->curl, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(c->curl, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    curl_easy_setopt(c->curl, CURLOPT_CONNECTTIMEOUT_MS, CONNECT_MS);
    curl_easy_setopt(c->curl, CURLOPT_LOW_SPEED_LIMIT, STALL_BYTES);
    curl_easy_setopt(c->curl, CURLOPT_LOW_SPEED_TIME, STALL_SECONDS);
    curl_easy_setopt(c->curl, CURLOPT_BUFFERSIZE, 256L << 10);
    if (c->settings.is_loopback) {
        curl_easy_setopt(c->curl, CURLOPT_PROXY, "");
    }
    if (certificates != NULL && certificates[0] != '\0') {
        curl_easy_setopt(c->curl, CURLOPT_CAINFO, certificates);
    }
}

static void set_request_options(CURL *curl, struct transfer *t)
{
    const struct s3_request *r = t->request;
    char range[32];

    curl_easy_setopt(curl, CURLOPT_ERRORBUFFER, t->error);
    curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, on_data);
    curl_easy_setopt(curl, CURLOPT_WRITEDATA, t);
    if (r->body != NULL) {
        curl_easy_setopt(curl, CURLOPT_UPLOAD, 1L);
        curl_easy_setopt(curl, CURLOPT_INFILESIZE_LARGE, (curl_off_t)r->body->len);
        curl_easy_setopt(curl, CURLOPT_READFUNCTION, on_upload);
        curl_easy_setopt(curl, CURLOPT_READDATA, t);
        curl_easy_setopt(curl, CURLOPT_SEEKFUNCTION, on_rewind);
        curl_easy_setopt(curl, CURLOPT_SEEKDATA, t);
    } else if (strcmp(r->method, "GET") != 0) {
        curl_easy_setopt(curl, CURLOPT_CUSTOMREQUEST, r->method);
    } else if (r->object != NULL && r->limit < RANGE_MAX) {
        snprintf(range, sizeof range, "0-%zu", r->limit - 1);
        curl_easy_setopt(curl, CURLOPT_RANGE, range);
    }
}

/* Like curl_easy_perform, but it notices at once when the target is cancelled. */
static CURLcode perform(struct s3_client *c)
{
    CURLcode result = CURLE_ABORTED_BY_CALLBACK;
    const CURLMsg *done;
    int running = 1, left;

    if (curl_multi_add_handle(c->multi, c->curl) != CURLM_OK) {
        return CURLE_OUT_OF_MEMORY;
    }
    while (!target_is_cancelled(&c->target) && curl_multi_perform(c->multi, &running) == CURLM_OK && running != 0 &&
           curl_multi_poll(c->multi, NULL, 0, POLL_MS, NULL) == CURLM_OK) {
    }
    done = curl_multi_info_read(c->multi, &left);
    if (done != NULL) {
        result = done->data.result;
    }
    curl_multi_remove_handle(c->multi, c->curl);
    return result;
}

static int no_answer(const struct transfer *t, CURLcode result, struct err *e)
{
    bool is_certificate = result == CURLE_PEER_FAILED_VERIFICATION || result == CURLE_SSL_CACERT_BADFILE;

    if (target_is_cancelled(&t->client->target)) {
        return err_set(e, DUST_INTERRUPTED, "interrupted");
    }
    return err_set(e, is_certificate ? DUST_IO : DUST_AGAIN, "no answer from %.200s: %s. %s", t->client->settings.base,
        t->error[0] != '\0' ? t->error : curl_easy_strerror(result),
        is_certificate ? "For a private certificate authority, name its certificate in AWS_CA_BUNDLE"
                       : "Check that the server is up, and that AWS_ENDPOINT_URL names it");
}

int s3_send(struct s3_client *c, struct s3_request *r, struct err *e)
{
    struct transfer t = {.client = c, .request = r};
    struct buffer url = {.data = NULL};
    struct curl_slist *headers = NULL;
    int rv = DUST_OK;

    c->multi = c->multi != NULL ? c->multi : curl_multi_init();
    c->curl = c->curl != NULL ? c->curl : curl_easy_init();
    c->reply.len = 0;
    if (c->multi == NULL || c->curl == NULL || !buffer_reserve(&c->reply, 0) || !make_url(&c->settings, r, &url) ||
        !make_headers(&c->settings, r, &headers)) {
        rv = out_of_memory(e);
    } else {
        CURLcode result;

        set_connection_options(c);
        set_request_options(c->curl, &t);
        curl_easy_setopt(c->curl, CURLOPT_URL, (const char *)url.data);
        curl_easy_setopt(c->curl, CURLOPT_HTTPHEADER, headers);
        result = perform(c);
        curl_easy_getinfo(c->curl, CURLINFO_RESPONSE_CODE, &r->status);
        if (result != CURLE_OK && !t.is_cut && r->status < 400) { /* a server may hang up after it has refused a body */
            rv = no_answer(&t, result, e);
        }
        curl_easy_reset(c->curl);
    }
    curl_slist_free_all(headers);
    buffer_free(&url);
    return rv;
}

/* ---- failures ---- */

static const char *remedy_for(const char *code, long status)
{
    static const char *const remedies[][2] = {
        {"NoSuchBucket", "Create the bucket, or correct its name"},
        {"InvalidAccessKeyId", "Check AWS_ACCESS_KEY_ID"},
        {"SignatureDoesNotMatch", "Check AWS_SECRET_ACCESS_KEY"},
        {"ExpiredToken", "Renew the credentials"},
        {"InvalidToken", "Check AWS_SESSION_TOKEN"},
        {"InvalidTokenId", "Check AWS_SESSION_TOKEN"},
        {"RequestTimeTooSkewed", "Set this machine's clock"},
        {"AuthorizationHeaderMalformed", "Set AWS_REGION to the bucket's region"},
        {"AccessDenied", "Allow these credentials to list the bucket, and to get, put and delete its objects"},
    };

    for (size_t i = 0; i < sizeof remedies / sizeof remedies[0]; i++) {
        if (strcmp(code, remedies[i][0]) == 0) {
            return remedies[i][1];
        }
    }
    if (status / 100 == 3) {
        return "Set AWS_REGION to the bucket's region, and check AWS_ENDPOINT_URL";
    }
    return status >= 500 || code[0] != '\0' ? "See the server's log" : "Check that AWS_ENDPOINT_URL names an S3 server";
}

int s3_failure(struct s3_client *c, const struct s3_request *r, struct err *e)
{
    struct s3_reply reply = {(const char *)c->reply.data, (const char *)c->reply.data + c->reply.len};
    char code[64], message[200];
    bool is_full, may_pass;
    size_t n;

    s3_reply_find(reply, "Code", code, sizeof code);
    s3_reply_find(reply, "Message", message, sizeof message);
    n = strlen(message);
    message[n - (n != 0 && message[n - 1] == '.')] = '\0';
    is_full = r->status == 507 || strcasestr(code, "quota") != NULL;
    may_pass = r->status >= 500 || r->status == 408 || r->status == 409 || r->status == 429 ||
               strcmp(code, "RequestTimeout") == 0;
    if (r->status == 400 || r->status == 403) {
        s3_settings_refresh(&c->settings);
    }
    return err_set(e,
        is_full    ? DUST_FULL
        : may_pass ? DUST_AGAIN
                   : DUST_IO,
        "%s %s failed with status %ld%s%s%s%s. %s", r->name != NULL ? r->method : "listing the bucket",
        r->name != NULL ? r->name : c->settings.bucket, r->status, code[0] != '\0' ? ", " : "", code,
        message[0] != '\0' ? ": " : "", message,
        is_full ? "Make room there, or lower --keep" : remedy_for(code, r->status));
}

void s3_disconnect(struct s3_client *c)
{
    curl_easy_cleanup(c->curl);
    if (c->multi != NULL) {
        curl_multi_cleanup(c->multi);
    }
    buffer_free(&c->reply);
}
