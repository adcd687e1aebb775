#include "tools/dust/archive/aws/http_client.h"

#include <stdlib.h>
#include <string.h>

#include "tools/dust/archive/aws/authorities.h"
#include "tools/dust/archive/aws/exchange.h"

#define CONNECT_MS 5000L

struct http_client {
    struct web_client web;
    struct aws_endpoint server;
    const char *url;
};

struct upload {
    const struct http_client_request *request;
    struct curl_slist *headers;
    uint64_t sent;
    struct err read_error;
    char error[CURL_ERROR_SIZE];
};

/* ---- the URL ---- */

/* Finds the scheme, host and port of a URL. Returns false if it is malformed. libcurl decides which part is the host,
 * so that the server that is named is the one that is asked. */
static bool find_server(CURLU *parts, const char *url, struct aws_endpoint *server)
{
    char *origin = NULL;
    bool ok = strpbrk(url, " \t\r\n#") == NULL && strstr(url, "://") != NULL && strstr(url, ":///") == NULL &&
              curl_url_set(parts, CURLUPART_URL, url, 0) == CURLUE_OK;
    static const CURLUPart secrets[] = {CURLUPART_USER, CURLUPART_PASSWORD, CURLUPART_PATH, CURLUPART_QUERY};

    for (size_t i = 0; ok && i < sizeof secrets / sizeof secrets[0]; i++) {
        ok = curl_url_set(parts, secrets[i], NULL, 0) == CURLUE_OK;
    }
    ok = ok && curl_url_get(parts, CURLUPART_URL, &origin, 0) == CURLUE_OK && aws_endpoint_parse(server, origin);
    curl_free(origin);
    return ok;
}

static int parse_url(const char *url, struct aws_endpoint *server, struct err *e)
{
    CURLU *parts = curl_url();
    int rv = parts != NULL ? DUST_OK : out_of_memory(e);

    if (rv == DUST_OK && !find_server(parts, url, server)) {
        rv = err_set(e, DUST_MISUSE,
            "the URL must be http[s]://[USER:PASSWORD@]HOST[:PORT][/PATH]. Write special characters as in %%40 for @");
    }
    curl_url_cleanup(parts);
    return rv;
}

int http_client_check_url(const char *url, char origin[URL_ORIGIN_SIZE], struct err *e)
{
    struct aws_endpoint server;
    int rv = parse_url(url, &server, e);

    if (rv == DUST_OK) {
        snprintf(origin, URL_ORIGIN_SIZE, "%s", server.origin);
    }
    return rv;
}

/* ---- the client ---- */

int http_client_open(const char *url, struct http_client **out, struct err *e)
{
    struct http_client *c = calloc(1, sizeof *c);
    int rv = c != NULL && web_client_open(&c->web) ? parse_url(url, &c->server, e) : out_of_memory(e);

    if (rv != DUST_OK) {
        http_client_close(c);
        return rv;
    }
    c->url = url;
    *out = c;
    return DUST_OK;
}

void http_client_close(struct http_client *c)
{
    if (c != NULL) {
        web_client_close(&c->web);
        free(c);
    }
}

/* ---- a request ---- */

static size_t on_upload(char *out, size_t one, size_t room, void *ctx)
{
    struct upload *u = ctx;
    size_t len = u->request->size - u->sent < room ? (size_t)(u->request->size - u->sent) : room;

    (void)one;
    if (u->request->read(u->request->user, u->sent, out, len, &u->read_error) != DUST_OK) {
        return CURL_READFUNC_ABORT;
    }
    u->sent += len;
    return len;
}

static size_t ignore_reply(const char *data, size_t one, size_t len, void *ctx)
{
    (void)data;
    (void)ctx;
    return one * len;
}

/* Prepares libcurl for a POST whose body is read through the request's callback. */
static void set_options(const struct http_client *c, struct upload *u)
{
    CURL *curl = c->web.curl;

    curl_easy_setopt(curl, CURLOPT_URL, c->url);
    curl_easy_setopt(curl, CURLOPT_USERAGENT, "dust");
    curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(curl, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    curl_easy_setopt(curl, CURLOPT_CONNECTTIMEOUT_MS, CONNECT_MS);
    curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, (long)u->request->timeout_ms);
    curl_easy_setopt(curl, CURLOPT_ERRORBUFFER, u->error);
    curl_easy_setopt(curl, CURLOPT_HTTPHEADER, u->headers);
    curl_easy_setopt(curl, CURLOPT_POST, 1L);
    curl_easy_setopt(curl, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)u->request->size);
    curl_easy_setopt(curl, CURLOPT_READFUNCTION, on_upload);
    curl_easy_setopt(curl, CURLOPT_READDATA, u);
    curl_easy_setopt(curl, CURLOPT_SEEKFUNCTION, exchange_rewind);
    curl_easy_setopt(curl, CURLOPT_SEEKDATA, &u->sent);
    curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, ignore_reply);
    if (c->server.avoids_proxy) {
        curl_easy_setopt(curl, CURLOPT_PROXY, "");
    }
    authorities_set(curl, "");
}

static int refused(long status, struct err *e)
{
    return err_set(e, DUST_AGAIN, "it answers with status %ld%s", status,
        status / 100 == 3                ? ". Redirections are not followed: give the final URL"
        : status == 401 || status == 403 ? ". Check the user and the password in the URL"
        : status == 413                  ? ". Raise its limit on the size of a request"
                                         : "");
}

/* Classifies a request that has failed without a status. */
static enum request_cause cause_of(const struct upload *u, CURLcode result)
{
    bool is_cut = result == CURLE_SEND_ERROR || result == CURLE_RECV_ERROR || result == CURLE_GOT_NOTHING;

    /* libcurl asks for the body only after it has connected. */
    if (u->read_error.code != DUST_OK || (u->sent == 0 && !is_cut)) {
        return CAUSE_OTHER;
    }
    return result == CURLE_OPERATION_TIMEDOUT ? CAUSE_TIMEOUT : CAUSE_CUT;
}

/* Describes a request that got no reply. A timeout gives DUST_BUSY only if some of the body was sent. */
static int no_answer(const struct upload *u, CURLcode result, struct err *e)
{
    bool is_certificate = result == CURLE_PEER_FAILED_VERIFICATION || result == CURLE_SSL_CACERT_BADFILE;

    if (u->read_error.code != DUST_OK) {
        return err_set(e, DUST_AGAIN, "%s", u->read_error.text);
    }
    if (u->request->is_cancelled(u->request->user)) {
        return err_set(e, DUST_INTERRUPTED, "interrupted");
    }
    return err_set(e, result == CURLE_OPERATION_TIMEDOUT && u->sent != 0 ? DUST_BUSY : DUST_AGAIN, "%s%s%s",
        u->error[0] != '\0' ? u->error : curl_easy_strerror(result), is_certificate ? ". " : "",
        is_certificate
            ? authorities_remedy("", "For a private certificate authority, name its certificate in SSL_CERT_FILE")
            : "");
}

static bool list_headers(struct upload *u)
{
    bool ok;

    u->headers = curl_slist_append(NULL, "Content-Type: application/json");

    /* Without the empty one, libcurl waits for a "100 Continue" that many servers never send. */
    ok = u->headers != NULL && curl_slist_append(u->headers, "Expect:") != NULL &&
         curl_slist_append(u->headers, u->request->header) != NULL;
    for (const char *const *line = u->request->more_headers; ok && line != NULL && *line != NULL; line++) {
        ok = curl_slist_append(u->headers, *line) != NULL;
    }
    return ok;
}

/* Posts a JSON body to the client's URL, and turns the outcome into a result and a cause. */
int http_client_send(struct http_client *c, const struct http_client_request *r, struct err *e)
{
    struct upload u = {.request = r};
    long status = 0;
    CURLcode result;

    *r->cause = CAUSE_OTHER;
    if (!list_headers(&u)) {
        curl_slist_free_all(u.headers);
        return err_set(e, DUST_AGAIN, "out of memory");
    }
    set_options(c, &u);
    result = web_client_perform(&c->web, r->is_cancelled, r->user);
    curl_easy_getinfo(c->web.curl, CURLINFO_RESPONSE_CODE, &status);
    curl_easy_reset(c->web.curl);
    curl_slist_free_all(u.headers);
    *r->cause = status >= 300 ? (uint32_t)status : cause_of(&u, result);
    if (status >= 300) { /* a server may hang up after it has refused a body */
        return refused(status, e);
    }
    return result == CURLE_OK && status >= 200 ? DUST_OK : no_answer(&u, result, e);
}

/* ---- a health check ---- */

static void set_check_options(CURL *curl, const char *url, uint64_t timeout_ms)
{
    curl_easy_setopt(curl, CURLOPT_URL, url);
    curl_easy_setopt(curl, CURLOPT_USERAGENT, "dust");
    curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, (long)timeout_ms);
    curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, ignore_reply);
    curl_easy_setopt(curl, CURLOPT_PROXY, "");
    curl_easy_setopt(curl, CURLOPT_SSL_VERIFYPEER, 0L);
    curl_easy_setopt(curl, CURLOPT_SSL_VERIFYHOST, 0L);
}

/* Makes the GET request of a health check, with a client of its own. */
int http_client_get(
    const char *url, uint64_t timeout_ms, bool (*is_cancelled)(const void *user), const void *user, struct err *e)
{
    struct web_client web = {.curl = NULL};
    CURLcode result = CURLE_OUT_OF_MEMORY;
    long status = 0;

    if (web_client_open(&web)) {
        set_check_options(web.curl, url, timeout_ms);
        result = web_client_perform(&web, is_cancelled, user);
        curl_easy_getinfo(web.curl, CURLINFO_RESPONSE_CODE, &status);
    }
    web_client_close(&web);
    if (status >= 400) {
        return err_set(e, DUST_AGAIN, "the URL answers with status %ld", status);
    }
    if (result == CURLE_OPERATION_TIMEDOUT) {
        return err_set(e, DUST_BUSY, "the URL does not answer within %u s", (unsigned)(timeout_ms / 1000));
    }
    return result == CURLE_OK ? DUST_OK : err_set(e, DUST_AGAIN, "the request failed: %s", curl_easy_strerror(result));
}
