#include "tools/dust/archive/aws/exchange.h"

#include <pthread.h>
#include <stdarg.h>
#include <string.h>

#include "tools/dust/archive/aws/authorities.h"
#include "vfs/util/clock.h"

#define CONNECT_MS 5000L
#define CONNECT_DOUBLINGS_MAX 2U /* more would only delay the end of an outage */
#define STALL_DOUBLINGS_MAX 6U
#define DOUBLINGS_LAST_MS 600000U
#define STALL_SECONDS 10L /* at less than STALL_BYTES a second */
#define STALL_BYTES 256L
#define POLL_MS 50
#define REPLY_MAX ((size_t)8 << 20)
#define RANGE_MAX 4096 /* a smaller limit is sent to the server */

struct transfer {
    struct web_client *client;
    struct exchange *request;
    uint64_t sent;
    bool is_cut; /* the object is longer than the limit */
    char error[CURL_ERROR_SIZE];
};

bool append_texts(struct buffer *b, ...)
{
    bool ok = true;
    va_list texts;

    va_start(texts, b);
    for (const char *text; ok && (text = va_arg(texts, const char *)) != NULL;) {
        ok = buffer_append(b, text, strlen(text) + 1);
        b->len -= ok;
    }
    va_end(texts);
    return ok;
}

bool url_encode(struct buffer *url, const char *text, bool keep_slashes)
{
    bool ok = true;

    for (const unsigned char *c = (const unsigned char *)text; ok && *c != '\0'; c++) {
        bool is_plain = (*c >= '0' && *c <= '9') || ((*c | 0x20) >= 'a' && (*c | 0x20) <= 'z') ||
                        strchr("-._~", *c) != NULL || (*c == '/' && keep_slashes);
        char escape[4];

        snprintf(escape, sizeof escape, "%%%02X", *c);
        ok = is_plain ? buffer_append(url, c, 1) : buffer_append(url, escape, 3);
    }
    return ok && append_texts(url, "", NULL);
}

void exchange_add_header(struct exchange *x, const char *name, const char *value)
{
    size_t at = x->n_headers++;

    for (; at > 0 && strcmp(x->headers[at - 1].name, name) > 0; at--) {
        x->headers[at] = x->headers[at - 1];
    }
    x->headers[at] = (struct exchange_header){name, value};
}

static bool make_url(const struct exchange *x, struct buffer *url)
{
    return append_texts(url, x->endpoint->origin, x->endpoint->path, x->path, NULL) &&
           (x->query == NULL || append_texts(url, "?", x->query, NULL));
}

static bool make_headers(const struct exchange *x, struct curl_slist **headers)
{
    struct buffer line = {.data = NULL};
    bool ok = true;

    for (size_t i = 0; ok && i < x->n_headers; i++) {
        struct curl_slist *longer = NULL;

        line.len = 0;
        ok = append_texts(&line, x->headers[i].name, ": ", x->headers[i].value, NULL) &&
             (longer = curl_slist_append(*headers, (const char *)line.data)) != NULL;
        *headers = ok ? longer : *headers;
    }
    buffer_free(&line);
    return ok;
}

/* ---- the bodies ---- */

/* Takes a part of the reply's body from libcurl. Returning 0 ends the transfer. */
static size_t on_data(char *data, size_t one, size_t len, void *ctx)
{
    struct transfer *t = ctx;
    struct buffer *object = t->request->object;
    long status = 0;

    (void)one;

    /* The body of an error goes to the client's own buffer, so that it is never taken for the object. */
    curl_easy_getinfo(t->client->curl, CURLINFO_RESPONSE_CODE, &status);
    if (object == NULL || status / 100 != 2) {
        return t->client->reply.len + len <= REPLY_MAX && buffer_append(&t->client->reply, data, len) ? len : 0;
    }

    /* Stop at the limit. libcurl reports that as a failure, so `is_cut` tells exchange_run that it is none. */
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

int exchange_rewind(void *sent, curl_off_t offset, int origin)
{
    if (origin != SEEK_SET || offset != 0) {
        return CURL_SEEKFUNC_CANTSEEK;
    }
    *(uint64_t *)sent = 0;
    return CURL_SEEKFUNC_OK;
}

/* ---- the request ---- */

/* Gives libcurl the time-outs. They are back at their first values once the server has been quick for a while. */
static void set_timeouts(struct web_client *c)
{
    unsigned for_connect;

    if (clock_ms() - c->slow_ms > DOUBLINGS_LAST_MS) {
        c->doublings = 0;
    }
    for_connect = c->doublings < CONNECT_DOUBLINGS_MAX ? c->doublings : CONNECT_DOUBLINGS_MAX;
    curl_easy_setopt(c->curl, CURLOPT_CONNECTTIMEOUT_MS, CONNECT_MS << for_connect);
    curl_easy_setopt(c->curl, CURLOPT_LOW_SPEED_LIMIT, STALL_BYTES);
    curl_easy_setopt(c->curl, CURLOPT_LOW_SPEED_TIME, STALL_SECONDS << c->doublings);
}

/* Doubles the time-outs after one has run out, so that a slow server gets its answer through in the end. */
static void adapt_timeouts(struct web_client *c, CURLcode result, uint64_t begun_ms)
{
    long bytes_sent = 0;

    curl_easy_getinfo(c->curl, CURLINFO_REQUEST_SIZE, &bytes_sent);
    if (result == CURLE_OPERATION_TIMEDOUT &&
        c->doublings < (bytes_sent != 0 ? STALL_DOUBLINGS_MAX : CONNECT_DOUBLINGS_MAX)) {
        c->doublings++;
    }
    if (result == CURLE_OPERATION_TIMEDOUT || clock_ms() - begun_ms >= CONNECT_MS) {
        c->slow_ms = clock_ms();
    }
}

static void set_connection_options(CURL *curl, const struct aws_endpoint *p)
{
    curl_easy_setopt(curl, CURLOPT_USERAGENT, "dust");
    curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(curl, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    curl_easy_setopt(curl, CURLOPT_PATH_AS_IS, 1L); /* as it was signed */
    curl_easy_setopt(curl, CURLOPT_BUFFERSIZE, 256L << 10);
    if (p->avoids_proxy) {
        curl_easy_setopt(curl, CURLOPT_PROXY, "");
    }
    authorities_set(curl, p->ca_bundle);
}

/* Gives libcurl the request's method, and the callbacks for its body and its reply. */
static void set_request_options(CURL *curl, struct transfer *t)
{
    const struct exchange *r = t->request;
    char range[32];

    curl_easy_setopt(curl, CURLOPT_ERRORBUFFER, t->error);
    curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, on_data);
    curl_easy_setopt(curl, CURLOPT_WRITEDATA, t);
    curl_easy_setopt(curl, CURLOPT_CUSTOMREQUEST, r->method);
    if (r->body != NULL) {
        curl_easy_setopt(curl, CURLOPT_UPLOAD, 1L);
        curl_easy_setopt(curl, CURLOPT_INFILESIZE_LARGE, (curl_off_t)r->body->len);
        curl_easy_setopt(curl, CURLOPT_READFUNCTION, on_upload);
        curl_easy_setopt(curl, CURLOPT_READDATA, t);
        curl_easy_setopt(curl, CURLOPT_SEEKFUNCTION, exchange_rewind);
        curl_easy_setopt(curl, CURLOPT_SEEKDATA, &t->sent);
    } else if (r->object != NULL && r->limit < RANGE_MAX) {
        /* Ask only for the bytes that are wanted, as for an object's header. */
        snprintf(range, sizeof range, "0-%zu", r->limit - 1);
        curl_easy_setopt(curl, CURLOPT_RANGE, range);
    }
}

static bool is_set(const void *flag)
{
    return flag != NULL && atomic_load((const atomic_bool *)flag);
}

/* Runs the prepared transfer until it ends or is cancelled. */
CURLcode web_client_perform(struct web_client *c, bool (*is_cancelled)(const void *user), const void *user)
{
    CURLcode result = CURLE_ABORTED_BY_CALLBACK;
    const CURLMsg *done;
    int running = 1, left;

    if (curl_multi_add_handle(c->multi, c->curl) != CURLM_OK) {
        return CURLE_OUT_OF_MEMORY;
    }

    /* The multi interface returns at least every POLL_MS, which is what lets a cancellation be noticed. */
    while (!is_cancelled(user) && curl_multi_perform(c->multi, &running) == CURLM_OK && running != 0 &&
           curl_multi_poll(c->multi, NULL, 0, POLL_MS, NULL) == CURLM_OK) {
    }

    /* A transfer that has not ended has no message, and counts as aborted. */
    done = curl_multi_info_read(c->multi, &left);
    if (done != NULL) {
        result = done->data.result;
    }
    curl_multi_remove_handle(c->multi, c->curl);
    return result;
}

/* Describes a request that got no reply. A refused certificate is the only such failure that is not worth repeating. */
static int no_answer(const struct transfer *t, CURLcode result, struct err *e)
{
    bool is_certificate = result == CURLE_PEER_FAILED_VERIFICATION || result == CURLE_SSL_CACERT_BADFILE;

    if (is_set(t->request->cancelled)) {
        return err_set(e, DUST_INTERRUPTED, "interrupted");
    }
    return err_set(e, is_certificate ? DUST_IO : DUST_AGAIN, "no answer from %.200s: %s. %s",
        t->request->endpoint->origin, t->error[0] != '\0' ? t->error : curl_easy_strerror(result),
        is_certificate ? authorities_remedy(t->request->endpoint->ca_bundle,
                             "For a private certificate authority, name its certificate in AWS_CA_BUNDLE")
                       : t->request->remedy);
}

static void start_libcurl(void)
{
    curl_global_init(CURL_GLOBAL_DEFAULT);
}

bool web_client_open(struct web_client *c)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, start_libcurl);
    if (c->multi == NULL) {
        c->multi = curl_multi_init();
    }
    if (c->curl == NULL) {
        c->curl = curl_easy_init();
    }
    return c->multi != NULL && c->curl != NULL;
}

/* Sends one request, and collects the reply's status in `x` and its body in the client. */
int exchange_run(struct web_client *c, struct exchange *x, struct err *e)
{
    struct transfer t = {.client = c, .request = x};
    struct buffer url = {.data = NULL};
    struct curl_slist *headers = NULL;
    int rv = DUST_OK;

    c->reply.len = 0;
    if (!web_client_open(c) || !buffer_reserve(&c->reply, 0) || !make_url(x, &url) || !make_headers(x, &headers)) {
        rv = out_of_memory(e);
    } else {
        uint64_t begun_ms = clock_ms();
        CURLcode result;

        set_timeouts(c);
        set_connection_options(c->curl, x->endpoint);
        set_request_options(c->curl, &t);
        curl_easy_setopt(c->curl, CURLOPT_URL, (const char *)url.data);
        curl_easy_setopt(c->curl, CURLOPT_HTTPHEADER, headers);
        result = web_client_perform(c, is_set, x->cancelled);
        adapt_timeouts(c, result, begun_ms);
        curl_easy_getinfo(c->curl, CURLINFO_RESPONSE_CODE, &x->status);
        /* A server may hang up after it has refused a body. */
        if (result != CURLE_OK && !t.is_cut && (x->body == NULL || x->status < 400)) {
            rv = no_answer(&t, result, e);
        }

        /* The options point to local variables. A reset clears them, and keeps the connection. */
        curl_easy_reset(c->curl);
    }
    curl_slist_free_all(headers);
    buffer_free(&url);
    return rv;
}

void web_client_close(struct web_client *c)
{
    curl_easy_cleanup(c->curl);
    if (c->multi != NULL) {
        curl_multi_cleanup(c->multi);
    }
    buffer_free(&c->reply);
}
