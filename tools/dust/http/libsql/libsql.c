#include "tools/dust/http/libsql/libsql.h"

#include <microhttpd.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/http/core/reply.h"
#include "tools/dust/http/databases/lookup.h"
#include "tools/dust/http/libsql/dialect.h"
#include "tools/dust/http/libsql/relay.h"
#include "tools/dust/http/libsql/runner.h"

struct libsql {
    struct batons *batons;
    struct held_streams *held_streams;
    uint64_t process; /* random */
};

/* One HTTP request. */
struct visit {
    struct http_request *request;
    struct libsql *libsql;
    const char *route;
    struct pipeline pipeline;
    struct sql_stream stream;
    char *packed; /* the stream, out of its baton */
    struct execution execution;
    struct run_options options;
};

static uint64_t random_id(void)
{
    uint64_t id;

    randombytes_buf(&id, sizeof id);
    return id;
}

/* ---- finding the stream ---- */

static bool refuse_baton(struct visit *v, const char *code, const char *message)
{
    reply_coded_error(v->request, MHD_HTTP_BAD_REQUEST, code, message);
    return false;
}

static bool is_from_this_process(const struct visit *v)
{
    return v->stream.state.process == v->libsql->process;
}

/* An earlier process at this server's URL is gone. */
static bool may_relay(const struct visit *v)
{
    return !is_from_this_process(v) && !v->request->is_relayed && strcmp(v->stream.url, v->request->server->url) != 0;
}

static bool spend_baton(struct visit *v)
{
    const struct stream_state *state = &v->stream.state;

    if (!batons_spend(v->libsql->batons, state->id, state->sequence)) {
        return false;
    }
    if (stream_is_held(state) || !may_relay(v)) {
        return true;
    }
    return relay_spend(v->request, v->libsql->batons, &v->stream, v->pipeline.baton);
}

/* Unpacks the stream of the request's baton. Returns false after a reply. */
static bool open_baton(struct visit *v)
{
    struct http_request *r = v->request;
    size_t size;

    v->packed = baton_open(v->libsql->batons, r->served->id, v->pipeline.baton, &size);
    if (v->packed != NULL) {
        stream_unpack(&v->stream, v->packed, size);
        r->is_relayed = relay_has_proof(r, v->libsql->batons, &v->stream.state);
    }
    if (v->packed == NULL || (!r->is_relayed && v->stream.state.user != r->user)) {
        return refuse_baton(v, "BATON_INVALID",
            "this cluster has not given this baton to this user for this database. Begin a new stream");
    }
    return spend_baton(v) ||
           refuse_baton(v, CODE_BATON_REUSED,
               "this baton has been used before, so the request was not run. The earlier one may have committed. Send "
               "each baton once");
}

/* Decides whether a statement in this text could commit a write. *is_open is cleared at the transaction's end, after which any write would. */
static bool text_can_commit(const struct visit *v, const char *sql, bool is_sequence, bool *is_open)
{
    const char *commits = v->stream.state.release_can_commit ? "COMMIT END RELEASE" : "COMMIT END";

    /* The END of a trigger's body can pass for a commit only in a sequence, where it errs on the safe side. */
    for (; *sql != '\0'; sql = is_sequence ? sql_next_statement(sql) : "") {
        bool is_commit = SQL_BEGINS_WITH(sql, commits);

        if ((is_commit && !v->stream.state.is_read_only) || (!*is_open && !SQL_BEGINS_WITH(sql, "SELECT"))) {
            return true;
        }
        *is_open = *is_open && !is_commit && !dialect_is_rollback(sql);
    }
    return false;
}

static bool can_commit(const struct visit *v)
{
    const struct pipeline *p = &v->pipeline;
    bool is_open = v->stream.state.has_transaction;

    for (const struct stream_request *request = p->requests; request < p->requests + p->n_requests; request++) {
        bool is_sequence = request->type == REQUEST_SEQUENCE;
        bool runs = is_sequence || request->type == REQUEST_EXECUTE || request->type == REQUEST_BATCH;

        for (size_t i = 0; runs && request->refusal.code == NULL && i < request->n_steps; i++) {
            if (text_can_commit(v, request->steps[i].item.sql, is_sequence, &is_open)) {
                return true;
            }
        }
    }
    return false;
}

/* The stream goes on without what was held. Returns false after a reply if it cannot. */
static bool go_on_without(struct visit *v, enum loss loss, const char *cause)
{
    struct stream_state *state = &v->stream.state;
    struct failure *f = &v->options.refusal;
    size_t n;

    if (state->has_temporary_objects && loss != LOSS_UNKNOWN) {
        return refuse_baton(v, "STREAM_EXPIRED",
            "the stream has lost its temporary tables and any transaction, because its member was lost or it was "
            "silent for too long. Begin a new stream");
    }
    state->loss = loss;
    state->loss_is_known = false;
    if (cause == NULL) {
        return true;
    }

    /* The other member may have run any part of this request, so none of it runs here. */
    failure_of_loss(f, loss);
    n = strlen(f->text);
    snprintf(f->text + n, sizeof f->text - n, " (%s)", cause);
    return !state->has_temporary_objects || refuse_baton(v, f->code, f->text);
}

/* Passes the request on to the stream's holder. Returns false after a reply, and true if that is lost. */
static bool pass_on(struct visit *v)
{
    char cause[HTTP_ERROR_MAX];
    enum relayed result = relay_request(v->request, v->libsql->batons, &v->stream, v->route, cause);
    bool may_have_committed;

    if (result == RELAY_ANSWERED) {
        return false;
    }
    may_have_committed = result == RELAY_UNKNOWN && can_commit(v);
    return go_on_without(v, may_have_committed ? LOSS_UNKNOWN : LOSS_MEMBER, cause);
}

/* Finds the session of a held stream. Returns false after a reply. */
static bool find_held(struct visit *v)
{
    const struct stream_state *state = &v->stream.state;
    struct execution *x = &v->execution;

    if (may_relay(v)) {
        return pass_on(v);
    }
    if (state->member != batons_member(v->libsql->batons) && !is_from_this_process(v)) {
        return go_on_without(v, LOSS_MEMBER, "its URL leads to another member. Give each its own --http-advertise");
    }
    if (!is_from_this_process(v)) {
        return go_on_without(v, LOSS_MEMBER, NULL);
    }
    x->held = held_take(v->libsql->held_streams, state->id, state->sequence, &x->session);
    if (x->held == NULL) {
        return go_on_without(v, LOSS_TIMEOUT, NULL);
    }
    session_watch_client(x->session, v->request->socket);
    return true;
}

/* ---- serving it ---- */

/* Returns the stream's next baton, for the caller to free, or NULL without memory. */
static char *next_baton(struct visit *v)
{
    struct server *server = v->request->server;
    struct sql_stream *s = &v->stream;
    char *baton = NULL;
    void *packed;
    size_t size;

    s->state.id = s->state.sequence == 0 ? random_id() : s->state.id;
    s->state.sequence++;
    s->state.process = v->libsql->process;
    s->state.member = batons_member(v->libsql->batons);
    s->state.has_transaction = execution_is_in_transaction(&v->execution);
    s->state.has_temporary_objects = v->execution.held != NULL && execution_has_temporary_objects(&v->execution);
    s->url = server->url;
    s->pin = atomic_load(&server->key_pin);
    packed = stream_pack(s, &size);
    if (packed != NULL) {
        baton = baton_seal(v->libsql->batons, v->request->served->id, packed, size);
    }
    free(packed);
    return baton;
}

static void run(struct visit *v)
{
    struct execution *x = &v->execution;
    const struct stream_state *state = &v->stream.state;
    char *baton;

    answer_begin(&x->answer, v->request->server->dir, v->pipeline.is_cursor);
    runner_run(x, &v->options);
    baton = v->pipeline.closes ? NULL : next_baton(v);
    if (x->session != NULL) {
        sqlite3_busy_timeout(session_db(x->session), (int)v->request->server->options.statement_ms);
    }
    if (baton != NULL && x->held != NULL && stream_is_held(state)) {
        held_keep(x->held, state->id, state->sequence, x->session);
    } else {
        session_give(x->session);
        held_release(x->held);
    }
    answer_reply(&x->answer, v->request, baton);
    free(baton);
}

/* Without a slash at its end, JavaScript's client drops the last part of a URL, and would reach the first database. */
static bool check_is_named(struct http_request *r)
{
    if (r->database[0] == '\0' && lookup_has_several(r->server)) {
        reply_error(r, MHD_HTTP_NOT_FOUND,
            "this member has several databases, so the URL must name one, and end with a slash: /NAME/. GET /databases "
            "lists them");
    }
    return r->status == 0;
}

static bool decode(struct visit *v)
{
    struct http_request *r = v->request;
    const struct http_options *o = &r->server->options;
    const char *text = spool_bytes(&r->body);
    char error[BODY_ERROR_MAX];
    unsigned status;

    if (text == NULL) {
        reply_error(r, MHD_HTTP_INTERNAL_SERVER_ERROR, "cannot read the request: %s", strerror(r->body.error));
        return false;
    }
    status = pipeline_from_json(&v->pipeline, strcmp(v->route, ROUTE_CURSOR) == 0, text, r->body.size,
        parsing_limits(o->max_depth, o->max_body), error);
    if (status != 0) {
        reply_error(r, status, "%s", error);
    }
    return status == 0;
}

static void serve(struct http_request *r, const char *route)
{
    struct visit v = {.request = r, .libsql = r->server->libsql, .route = route, .stream.state.user = r->user};

    v.options.client_sees_autocommit = strcmp(route, ROUTE_PIPELINE_2) != 0;
    v.execution = (struct execution){
        .request = r, .held_streams = v.libsql->held_streams, .pipeline = &v.pipeline, .stream = &v.stream};
    if (decode(&v) && (v.pipeline.baton != NULL ? open_baton(&v) : check_is_named(r))) {
        stream_prepare(&v.stream, &v.pipeline);
        if (!stream_is_held(&v.stream.state) || find_held(&v)) {
            run(&v);
        }
    }
    free(v.packed);
    pipeline_free(&v.pipeline);
}

/* ---- the routes ---- */

void libsql_pipeline_2(struct http_request *r)
{
    serve(r, ROUTE_PIPELINE_2);
}

void libsql_pipeline_3(struct http_request *r)
{
    serve(r, ROUTE_PIPELINE_3);
}

void libsql_cursor(struct http_request *r)
{
    serve(r, ROUTE_CURSOR);
}

void libsql_version(struct http_request *r)
{
    reply_empty(r, MHD_HTTP_OK);
}

/* After a 404, a client goes on with JSON. */
void libsql_protobuf(struct http_request *r)
{
    reply_coded_error(
        r, MHD_HTTP_NOT_FOUND, CODE_UNSUPPORTED, "dust does not speak libSQL's protocol in protobuf. Use JSON, at /v3");
}

void libsql_websocket(struct http_request *r)
{
    reply_coded_error(r, MHD_HTTP_NOT_IMPLEMENTED, CODE_UNSUPPORTED,
        "dust does not speak libSQL's protocol over WebSocket. Use a URL that begins with http:// or https://");
}

/* ---- the server ---- */

struct libsql *libsql_new(struct server *server)
{
    struct libsql *l = calloc(1, sizeof *l);

    if (l == NULL) {
        return NULL;
    }
    l->batons = batons_new(server->dir);
    l->held_streams = held_streams_new(&server->stopping);
    if (l->batons == NULL || l->held_streams == NULL) {
        libsql_free(l);
        return NULL;
    }
    l->process = random_id();
    return l;
}

void libsql_tick(struct libsql *l)
{
    batons_reload(l->batons);
}

void libsql_free(struct libsql *l)
{
    if (l != NULL) {
        held_streams_free(l->held_streams);
        batons_free(l->batons);
        free(l);
    }
}
