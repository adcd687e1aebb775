#include "tools/dust/http/libsql/relay.h"

#include <microhttpd.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/archive/aws/http_relay.h"
#include "tools/dust/http/core/reply.h"
#include "tools/dust/http/sql/member.h"
#include "tools/dust/http/util/endpoint.h"
#include "vfs/util/clock.h"

#define PROOF_HEADER "X-Dust-Relay"
#define PROOF_CONTEXT UINT64_MAX /* in place of a database's id, so that a proof is no baton */
#define SPEND_MS 500U
#define LOOK_MS 250U /* how often it asks whether the other member is down */

struct call {
    struct http_request *request;
    const struct sql_stream *stream;
    uint64_t deadline_ms, next_look_ms;
    struct spool answer;
    struct http_relay relay;
    struct err error;
};

bool relay_has_proof(const struct http_request *r, struct batons *batons, const struct stream_state *state)
{
    const uint64_t expected[] = {state->id, state->sequence};
    const char *proof = request_header(r, PROOF_HEADER);
    size_t size = 0;
    void *opened = proof != NULL ? baton_open(batons, PROOF_CONTEXT, proof, &size) : NULL;
    bool is_good = opened != NULL && size == sizeof expected && memcmp(opened, expected, size) == 0;

    free(opened);
    return is_good;
}

static bool take(void *user, const char *bytes, size_t size)
{
    struct call *c = user;

    return spool_add(&c->answer, bytes, size) && !spool_crowds_disk(&c->answer);
}

static bool is_cancelled(const void *user)
{
    struct call *c = (struct call *)user;
    struct pollfd client = {.fd = c->request->socket, .events = POLLRDHUP};
    uint64_t now_ms = clock_ms();

    if (now_ms < c->next_look_ms) {
        return false;
    }
    c->next_look_ms = now_ms + LOOK_MS;
    return now_ms >= c->deadline_ms || atomic_load(&c->request->server->stopping) || poll(&client, 1, 0) > 0 ||
           member_is_down(c->request->server, c->stream->state.member);
}

/* Returns a header's line, for the caller to free, or NULL. */
static char *header_line(const char *name, const char *value)
{
    char *line;

    return value != NULL && asprintf(&line, "%s: %s", name, value) >= 0 ? line : NULL;
}

/* Posts the body to the route, on the member that has given out the stream's baton. The caller frees c->answer. */
static void post(struct call *c, struct batons *batons, const char *route, const char *body, size_t size)
{
    const uint64_t proved[] = {c->stream->state.id, c->stream->state.sequence};
    char *proof = baton_seal(batons, PROOF_CONTEXT, proved, sizeof proved);
    char *proof_line = header_line(PROOF_HEADER, proof);
    char *login = header_line("Authorization", request_header(c->request, MHD_HTTP_HEADER_AUTHORIZATION));
    const char *const headers[] = {"Content-Type: " TYPE_LIBSQL, proof_line, login, NULL};
    char url[SERVER_URL_MAX + 3 * DATABASE_NAME_MAX + 32];
    size_t n = endpoint_of_database(c->stream->url, c->request->database, url, sizeof url);

    snprintf(url + n, sizeof url - n, "%s", route);
    spool_init(&c->answer, c->request->server->dir);
    c->next_look_ms = clock_ms() + LOOK_MS;
    c->relay = (struct http_relay){.url = url,
        .pin = c->stream->pin,
        .headers = headers,
        .body = body,
        .size = size,
        .take = take,
        .is_cancelled = is_cancelled,
        .user = c};
    if (proof_line == NULL || body == NULL) {
        err_set(&c->error, DUST_NOMEM, "out of memory");
    } else if (c->request->server->options.relay(&c->relay, &c->error) == DUST_OK) {
        err_set(&c->error, DUST_AGAIN, "it answers with status %ld", c->relay.status);
    }
    free(login);
    free(proof_line);
    free(proof);
}

/* Looks for a code in the body of an error. A proxy between the members has none. */
static bool has_code(struct call *c, const char *quoted_code)
{
    const char *body = c->relay.status >= MHD_HTTP_BAD_REQUEST ? spool_bytes(&c->answer) : NULL;

    return body != NULL && strstr(body, quoted_code) != NULL;
}

static enum relayed judge(struct call *c)
{
    long status = c->relay.status;

    if (!c->relay.was_sent || has_code(c, "\"code\":\"" CODE_UNAVAILABLE "\"")) {
        return RELAY_NOT_RUN;
    }
    return status == MHD_HTTP_OK || has_code(c, "\"code\":") ? RELAY_ANSWERED : RELAY_UNKNOWN;
}

enum relayed relay_request(struct http_request *r, struct batons *batons, const struct sql_stream *stream,
    const char *route, char error[HTTP_ERROR_MAX])
{
    struct call c = {.request = r, .stream = stream, .deadline_ms = UINT64_MAX};
    enum relayed result;

    post(&c, batons, route, spool_bytes(&r->body), r->body.size);
    result = judge(&c);
    if (result == RELAY_ANSWERED) {
        reply_spool(r, (unsigned)c.relay.status, TYPE_LIBSQL, &c.answer);
    }
    snprintf(error, HTTP_ERROR_MAX, "%s: %.600s", stream->url, c.error.text);
    spool_free(&c.answer);
    return result;
}

bool relay_spend(struct http_request *r, struct batons *batons, const struct sql_stream *stream, const char *baton)
{
    struct call c = {.request = r, .stream = stream, .deadline_ms = clock_ms() + SPEND_MS};
    char *body;
    int size = asprintf(&body, "{\"baton\":\"%s\",\"requests\":[{\"type\":\"close\"}]}", baton);
    bool was_spent;

    if (size < 0) {
        return true;
    }
    post(&c, batons, "/v2/pipeline", body, (size_t)size);
    was_spent = has_code(&c, "\"code\":\"" CODE_BATON_REUSED "\"");
    spool_free(&c.answer);
    free(body);
    return !was_spent;
}
