#include "tools/dust/http/data/data.h"

#include <microhttpd.h>
#include <string.h>
#include <strings.h>

#include "tools/dust/http/core/params.h"
#include "tools/dust/http/core/reply.h"
#include "tools/dust/http/data/combine.h"
#include "tools/dust/http/data/once.h"
#include "tools/dust/http/data/pragmas.h"
#include "tools/dust/http/data/queue.h"
#include "tools/dust/http/data/reader.h"
#include "tools/dust/http/data/writer.h"
#include "tools/dust/http/sql/results.h"
#include "tools/dust/http/util/keywords.h"
#include "vfs/util/clock.h"

#define LINEARIZABLE_TIMEOUT_MS 10000u

/* What a route takes, besides rqlite's JSON. */
enum { TAKES_TEXT = 1, TAKES_HQT = 2, TAKES_NOTHING = 4 };

/* ---- the request ---- */

static bool is_plain_text(const struct http_request *r)
{
    const char *type = request_header(r, MHD_HTTP_HEADER_CONTENT_TYPE);

    return type != NULL && strncasecmp(type, "text/plain", strlen("text/plain")) == 0;
}

/* Decodes the request's SQL, from the parameter `q`, plain text or JSON. If the request is bad, it replies and returns
 * false. The body has to be freed either way. */
static bool decode(struct http_request *r, unsigned takes, struct body *body)
{
    const char *q = param_text(r, "q"), *text = spool_bytes(&r->body);
    const struct http_options *o = &r->server->options;
    char error[BODY_ERROR_MAX];
    unsigned status;

    if (text == NULL) {
        reply_error(r, MHD_HTTP_INTERNAL_SERVER_ERROR, "cannot read the request: %s", strerror(r->body.error));
        return false;
    }
    if (strcmp(r->method, MHD_HTTP_METHOD_GET) == 0) {
        status = body_from_sql(body, q != NULL ? q : "", q != NULL ? strlen(q) : 0, error);
    } else if ((takes & TAKES_TEXT) != 0 && is_plain_text(r) && !((takes & TAKES_HQT) != 0 && body_is_object(text))) {
        status = body_from_sql(body, text, r->body.size, error);
    } else {
        status = body_from_json(body, text, r->body.size, parsing_limits(o->max_depth, o->max_body), error);
    }
    if (status != 0) {
        reply_error(r, status, "%s", error);
    } else if (body->is_hqt && (takes & TAKES_HQT) == 0) {
        reply_error(r, MHD_HTTP_BAD_REQUEST,
            "invalid request: expected an array of statements; only /db/execute without `queue` takes an object");
    } else if (body->n_items == 0 && !body->is_hqt && (takes & TAKES_NOTHING) == 0) {
        reply_error(r, MHD_HTTP_BAD_REQUEST, "no statements");
    }
    return r->status == 0;
}

static struct shape shape_of(const struct http_request *r)
{
    return (struct shape){
        .associative = param_flag(r, "associative"),
        .blob_array = param_flag(r, "blob_array"),
        .qualify_columns = param_flag(r, "qualify_columns"),
        .raw = param_flag(r, "raw"),
        .timings = param_flag(r, "timings"),
        .pretty = param_flag(r, "pretty"),
    };
}

static uint64_t statement_ms(const struct http_request *r)
{
    uint64_t asked = param_ms(r, "db_timeout", 0), limit = r->server->options.statement_ms;

    return asked != 0 && asked < limit ? asked : limit;
}

/* ---- reads ---- */

/* Turns the request's parameters into read options, and has reader.c answer. */
static void answer_reads(struct http_request *r, struct body *body, bool is_query_route)
{
    const char *level = param_text(r, "level");
    struct read_options o = {
        .shape = shape_of(r),
        .level = LEVEL_LINEARIZABLE,
        .freshness_ms = param_ms(r, "freshness", 0),
        .statement_ms = statement_ms(r),
        .confirm_ms = param_ms(r, "linearizable_timeout", LINEARIZABLE_TIMEOUT_MS),
        .transaction = param_flag(r, "transaction"),
        .raft_index = param_flag(r, "raft_index") && level != NULL && strcasecmp(level, "strong") == 0,
    };

    /* Only "none" allows a read without the leader. All other levels of rqlite are served as linearizable. */
    if (level != NULL && strcasecmp(level, "none") == 0) {
        o.level = o.freshness_ms != 0 ? LEVEL_FRESH : LEVEL_STALE;
    }
    o.errors_have_rows = is_query_route && o.shape.associative;
    reader_reply(r, body, &o);
}

/* ---- writes ---- */

/* Replies with the results: from memory, or from the spool if they have outgrown the output's buffer. */
static void reply_output(struct http_request *r, struct output *out, struct spool *spool)
{
    if (spool->size == 0 || out->failed) {
        results_reply(r, out);
    } else {
        spool_add(spool, out->buffer, out->size);
        reply_spool(r, MHD_HTTP_OK, TYPE_JSON, spool);
    }
}

/* Ends the results of a write job, and replies in the request's form. Clients repeat a request after 503, so that
 * status is only for one of which nothing was written. */
static void reply_writes(struct http_request *r, struct write_job *job, bool is_hqt, uint64_t raft_index)
{
    if (is_hqt && job->error[0] != '\0') {
        reply_error(r, MHD_HTTP_BAD_REQUEST, "%s", job->error);
    } else if (is_hqt) {
        output_close(job->out, ']');
        reply_output(r, job->out, job->spool);
    } else if (!job->has_committed && strcmp(job->error, NO_LEADER) == 0) {
        reply_error(r, MHD_HTTP_SERVICE_UNAVAILABLE, NO_LEADER);
    } else {
        results_end(job->out, (struct summary){.error = job->error,
                                  .timed_since_us = job->shape.timings ? r->started_us : 0,
                                  .raft_index = raft_index});
        reply_output(r, job->out, job->spool);
    }
}

/* Runs a request that may write in a session of its own, and replies. */
static void write_alone(struct http_request *r, const struct body *body, bool shows_reads)
{
    _Atomic uint64_t deadline_ms = clock_ms() + param_ms(r, "timeout", PATIENCE_MS);
    struct session *session = session_take(r, SESSION_WRITE, LEVEL_CURRENT);
    struct shape shape = body->is_hqt ? (struct shape){0} : shape_of(r);
    struct output out = {.pretty = shape.pretty};
    struct spool spool;
    struct write_job job = {
        .patience = {.server = r->server, .session = session, .deadline_ms = &deadline_ms},
        .items = body->items,
        .n_items = body->n_items,
        .statement_ms = statement_ms(r),
        .transaction = body->transaction || param_flag(r, "transaction"),
        .bails = param_flag(r, "bail"),
        .shape = shape,
        .shows_reads = shows_reads,
        .shows_returning = !body->is_hqt && !param_flag(r, "noparse"),
        .out = &out,
        .spool = &spool,
    };
    uint64_t raft_index;

    if (session == NULL) {
        return;
    }
    spool_init(&spool, r->server->dir);
    if (body->is_hqt) {
        output_open(&out, '[');
    } else {
        results_begin(&out);
    }
    writer_run(&job);
    raft_index = job.error[0] == '\0' && param_flag(r, "raft_index") ? member_index(session) : 0;
    session_give(session);
    reply_writes(r, &job, body->is_hqt, raft_index);
    output_free(&out);
    spool_free(&spool);
}

/* Decides whether the request is a one-row insert that can share a transaction. A time limit is one request's own. */
static bool may_combine(const struct http_request *r, const struct body *body)
{
    return body->n_items == 1 && !body->is_hqt && !param_flag(r, "timeout") && !param_flag(r, "db_timeout") &&
           !param_flag(r, "raft_index") && sql_inserts_one_row(body->items[0].sql);
}

/* Answers a request that may write: in a transaction shared with other inserts if it can, and otherwise alone. */
static void answer_writes(struct http_request *r, const struct body *body, bool shows_reads)
{
    struct insert insert = {.item = body->items};
    enum combined result = may_combine(r, body) ? combine_begin(r->served, &insert) : COMBINED_ALONE;

    if (result == COMBINED_ALONE) {
        write_alone(r, body, shows_reads);
    } else if (result == COMBINED_LOST) {
        results_reply_none(r, (struct summary){.error = OUTCOME_LOST});
    } else {
        struct shape shape = shape_of(r);
        struct output out = {.pretty = shape.pretty};

        results_begin(&out);
        results_add_write(&out, shape, insert.counts.last_rowid, 1, r->started_us);
        results_end(&out, (struct summary){.timed_since_us = shape.timings ? r->started_us : 0});
        results_reply(r, &out);
        output_free(&out);
    }
    combine_end(r->served, &insert);
}

/* Puts the request into its database's queue, and replies with its sequence number or with the refusal. */
static void answer_queued(struct http_request *r, struct body *body)
{
    uint64_t timeout_ms = param_ms(r, "timeout", PATIENCE_MS);
    struct queue_options options = {.transaction = param_flag(r, "transaction"), .statement_ms = statement_ms(r)};
    struct queue_receipt receipt;

    if (param_flag(r, "wait")) {
        /* To the queue, 0 would mean that the client does not wait. */
        options.wait_ms = timeout_ms > 0 ? timeout_ms : 1;
    }
    if (!param_flag(r, "noleader") && !member_await_leader(r->server)) {
        reply_error(r, MHD_HTTP_SERVICE_UNAVAILABLE, NO_LEADER);
        return;
    }
    switch (queue_add(r->served->queue, body, options, &receipt)) {
    case QUEUE_ACCEPTED:
    case QUEUE_FAILED:
        results_reply_none(r, (struct summary){.error = receipt.error, .sequence_number = receipt.sequence_number});
        break;
    case QUEUE_TIMED_OUT:
        reply_error(r, MHD_HTTP_REQUEST_TIMEOUT, "queue wait timeout");
        break;
    case QUEUE_FULL:
        reply_error(r, MHD_HTTP_SERVICE_UNAVAILABLE,
            "the write queue is full: it holds at most %u requests and %zu MiB. This one was not queued; retry later",
            QUEUE_REQUESTS_MAX, QUEUE_BYTES_MAX >> 20);
        reply_header(r, MHD_HTTP_HEADER_RETRY_AFTER, "1");
        break;
    case QUEUE_STOPPED:
        reply_error(r, MHD_HTTP_SERVICE_UNAVAILABLE, NOT_READY);
        break;
    }
}

/* ---- the routes ---- */

void data_execute(struct http_request *r)
{
    bool queued = param_flag(r, "queue");
    unsigned takes = !queued ? TAKES_TEXT | TAKES_HQT : param_flag(r, "wait") ? TAKES_NOTHING : 0;
    struct body body = {0};

    if (decode(r, takes, &body) && pragmas_check(r, &body) && once_admit(r)) {
        if (queued) {
            answer_queued(r, &body);
        } else {
            answer_writes(r, &body, false);
        }
    }
    body_free(&body);
}

void data_query(struct http_request *r)
{
    struct body body = {0};

    if (decode(r, TAKES_TEXT, &body) && pragmas_check(r, &body)) {
        answer_reads(r, &body, true);
    }
    body_free(&body);
}

void data_request(struct http_request *r)
{
    struct body body = {0};

    if (decode(r, 0, &body) && pragmas_check(r, &body)) {
        if (body_is_all(&body, SQL_READ)) {
            answer_reads(r, &body, false);
        } else if (once_admit(r)) {
            answer_writes(r, &body, true);
        }
    }
    body_free(&body);
}

/* Answers /db/sql, where rqlite shows how it rewrites SQL. dust rewrites nothing, so both texts are the same. */
void data_sql(struct http_request *r)
{
    struct output out = {.pretty = param_flag(r, "pretty")};
    struct body body = {0};

    if (decode(r, TAKES_TEXT, &body)) {
        results_begin(&out);
        for (size_t i = 0; i < body.n_items; i++) {
            output_open(&out, '{');
            output_key(&out, "original");
            output_string(&out, body.items[i].sql);
            output_key(&out, "rewritten");
            output_string(&out, body.items[i].sql);
            output_close(&out, '}');
        }
        results_end(&out, (struct summary){0});
        results_reply(r, &out);
    }
    body_free(&body);
}
