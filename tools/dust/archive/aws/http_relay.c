#include "tools/dust/archive/aws/http_relay.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "tools/dust/archive/aws/authorities.h"
#include "tools/dust/archive/aws/exchange.h"

#define IDLE_CLIENTS_MAX 16U
#define CONNECT_MS 2000L
#define REUSE_S 2L /* a connection that has been idle for longer may be closed by the server just as it is used */

/* Clients that are not in use, with their open connections. */
static struct {
    pthread_mutex_t mutex;
    struct web_client clients[IDLE_CLIENTS_MAX];
    unsigned n;
} idle = {.mutex = PTHREAD_MUTEX_INITIALIZER};

struct transfer {
    struct http_relay *relay;
    struct curl_slist *headers;
    size_t sent;
    char error[CURL_ERROR_SIZE];
};

static struct web_client take_client(void)
{
    struct web_client client = {.curl = NULL};

    pthread_mutex_lock(&idle.mutex);
    if (idle.n > 0) {
        client = idle.clients[--idle.n];
    }
    pthread_mutex_unlock(&idle.mutex);
    return client;
}

static void give_client(struct web_client *client)
{
    bool has_room;

    pthread_mutex_lock(&idle.mutex);
    has_room = idle.n < IDLE_CLIENTS_MAX;
    if (has_room) {
        idle.clients[idle.n++] = *client;
    }
    pthread_mutex_unlock(&idle.mutex);
    if (!has_room) {
        web_client_close(client);
    }
}

static size_t on_upload(char *out, size_t one, size_t room, void *ctx)
{
    struct transfer *t = ctx;
    size_t left = t->relay->size - t->sent, n = left < one * room ? left : one * room;

    memcpy(out, t->relay->body + t->sent, n);
    t->sent += n;
    t->relay->was_sent = true;
    return n;
}

static int refuse_to_rewind(void *, curl_off_t, int)
{
    return CURL_SEEKFUNC_FAIL;
}

static size_t on_answer(const char *bytes, size_t one, size_t n, void *ctx)
{
    const struct transfer *t = ctx;

    return t->relay->take(t->relay->user, bytes, one * n) ? one * n : 0;
}

static CURLcode perform(struct web_client *client, struct transfer *t, const char *pin)
{
    CURL *curl = client->curl;
    CURLcode result;

    curl_easy_setopt(curl, CURLOPT_URL, t->relay->url);
    curl_easy_setopt(curl, CURLOPT_PROXY, "");
    curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(curl, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    curl_easy_setopt(curl, CURLOPT_CONNECTTIMEOUT_MS, CONNECT_MS);
    curl_easy_setopt(curl, CURLOPT_MAXAGE_CONN, REUSE_S);
    curl_easy_setopt(curl, CURLOPT_ERRORBUFFER, t->error);
    curl_easy_setopt(curl, CURLOPT_HTTPHEADER, t->headers);
    curl_easy_setopt(curl, CURLOPT_POST, 1L);
    curl_easy_setopt(curl, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)t->relay->size);
    curl_easy_setopt(curl, CURLOPT_READFUNCTION, on_upload);
    curl_easy_setopt(curl, CURLOPT_READDATA, t);
    curl_easy_setopt(curl, CURLOPT_SEEKFUNCTION, refuse_to_rewind);
    curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, on_answer);
    curl_easy_setopt(curl, CURLOPT_WRITEDATA, t);
    if (pin[0] != '\0') {
        /* The key proves more than an authority could, and the certificate need not name the member's address. */
        curl_easy_setopt(curl, CURLOPT_PINNEDPUBLICKEY, pin);
        curl_easy_setopt(curl, CURLOPT_SSL_VERIFYPEER, 0L);
        curl_easy_setopt(curl, CURLOPT_SSL_VERIFYHOST, 0L);
    } else {
        authorities_set(curl, "");
    }
    result = web_client_perform(client, t->relay->is_cancelled, t->relay->user);
    if (result == CURLE_OK) {
        curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &t->relay->status);
    }
    curl_easy_reset(curl);
    return result;
}

static bool list_headers(struct transfer *t)
{
    /* Without this one, libcurl waits for a "100 Continue" before a large body. */
    t->headers = curl_slist_append(NULL, "Expect:");
    for (const char *const *line = t->relay->headers; t->headers != NULL && *line != NULL; line++) {
        if (curl_slist_append(t->headers, *line) == NULL) {
            return false;
        }
    }
    return t->headers != NULL;
}

int http_relay_send(struct http_relay *r, struct err *e)
{
    struct web_client client = take_client();
    struct transfer t = {.relay = r};
    CURLcode result = CURLE_OUT_OF_MEMORY;

    if (web_client_open(&client) && list_headers(&t)) {
        result = perform(&client, &t, r->pin);
    }

    /* The member's URL is that of a proxy with a certificate of its own, or the certificate was renewed. */
    if (result == CURLE_SSL_PINNEDPUBKEYNOTMATCH) {
        result = perform(&client, &t, "");
    }
    curl_slist_free_all(t.headers);
    give_client(&client);
    if (result == CURLE_OK) {
        return DUST_OK;
    }
    if (result == CURLE_SEND_FAIL_REWIND || result == CURLE_ABORTED_BY_CALLBACK) {
        return err_set(e, DUST_AGAIN, "it has not answered");
    }
    return err_set(e, DUST_AGAIN, "%s", t.error[0] != '\0' ? t.error : curl_easy_strerror(result));
}
