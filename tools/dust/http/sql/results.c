#include "tools/dust/http/sql/results.h"

#include <microhttpd.h>
#include <stdio.h>
#include <string.h>

#include "tools/dust/http/core/params.h"
#include "tools/dust/http/core/reply.h"
#include "vfs/util/clock.h"

#define US_PER_SECOND 1e6

void results_begin(struct output *o)
{
    output_open(o, '{');
    output_key(o, "results");
    output_open(o, '[');
}

void results_put_integer(struct output *o, const char *key, int64_t value)
{
    if (value != 0) {
        output_key(o, key);
        output_integer(o, value);
    }
}

void results_put_time(struct output *o, uint64_t since_us)
{
    uint64_t us = clock_us() - since_us;

    output_key(o, "time");
    output_real(o, (double)(us > 0 ? us : 1) / US_PER_SECOND);
}

/* Closes the array of results, and ends the response with the fields of the summary. */
void results_end(struct output *o, struct summary summary)
{
    output_close(o, ']');
    if (summary.error != NULL && summary.error[0] != '\0') {
        output_key(o, "error");
        output_string(o, summary.error);
    }
    if (summary.n_warnings != 0) {
        output_key(o, "warnings");
        output_open(o, '[');
        for (size_t i = 0; i < summary.n_warnings; i++) {
            output_string(o, summary.warnings[i]);
        }
        output_close(o, ']');
    }
    if (summary.timed_since_us != 0) {
        results_put_time(o, summary.timed_since_us);
    }
    results_put_integer(o, "sequence_number", (int64_t)summary.sequence_number);
    results_put_integer(o, "raft_index", (int64_t)summary.raft_index);
    output_close(o, '}');
}

void results_add_error(struct output *o, const char *error)
{
    output_open(o, '{');
    output_key(o, "error");
    output_string(o, error);
    output_close(o, '}');
}

bool results_store(struct output *o, struct spool *spool, char error[HTTP_ERROR_MAX])
{
    if (o->failed) {
        snprintf(error, HTTP_ERROR_MAX, "the server has no memory for the results");
        return false;
    }
    if (!output_full(o)) {
        return true;
    }
    if (spool != NULL && !spool_add(spool, o->buffer, o->size)) {
        snprintf(error, HTTP_ERROR_MAX, "cannot store the results: %s", strerror(spool->error));
        return false;
    }
    output_taken(o);
    return true;
}

void results_cut(struct output *o, struct spool *spool, struct output_place place)
{
    if (spool != NULL && !output_holds(o, place)) {
        spool_cut(spool, place.offset);
    }
    output_cut(o, place);
}

void results_reply(struct http_request *r, struct output *o)
{
    if (o->failed) {
        reply_error(r, MHD_HTTP_INTERNAL_SERVER_ERROR, "the server has no memory for the response");
    } else {
        reply_bytes(r, MHD_HTTP_OK, TYPE_JSON, o->buffer, o->size);
    }
    output_free(o);
}

void results_reply_none(struct http_request *r, struct summary summary)
{
    struct output o = {.pretty = param_flag(r, "pretty")};

    summary.timed_since_us = param_flag(r, "timings") ? r->started_us : 0;
    results_begin(&o);
    results_end(&o, summary);
    results_reply(r, &o);
}

void results_add_write(
    struct output *o, struct shape shape, int64_t last_insert_id, int64_t rows_affected, uint64_t since_us)
{
    output_open(o, '{');
    results_put_integer(o, "last_insert_id", last_insert_id);
    results_put_integer(o, "rows_affected", rows_affected);
    if (shape.timings) {
        results_put_time(o, since_us);
    }
    if (shape.associative) {
        output_key(o, "rows");
        output_literal(o, "null");
    }
    output_close(o, '}');
}
