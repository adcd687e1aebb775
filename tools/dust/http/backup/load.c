#include "tools/dust/http/backup/load.h"

#include <string.h>
#include <unistd.h>

#include "tools/dust/http/backup/backup_read.h"
#include "tools/dust/http/backup/load_file.h"
#include "tools/dust/http/backup/load_sql.h"
#include "tools/dust/http/backup/load_warnings.h"
#include "tools/dust/http/core/gzip.h"
#include "tools/dust/http/core/params.h"
#include "tools/dust/http/sql/results.h"

#define SQLITE_MAGIC "SQLite format"

static bool body_begins_with(struct http_request *r, const char *magic)
{
    char start[sizeof SQLITE_MAGIC];
    size_t n = strlen(magic);

    return pread(spool_file(&r->body), start, n, 0) == (ssize_t)n && memcmp(start, magic, n) == 0;
}

/* Makes sure of a leader, and leaves the body in its file, unpacked. Returns false after a reply. */
static bool prepare(struct http_request *r)
{
    struct session *s = backup_read_begin(r, LEVEL_LINEARIZABLE);

    if (s == NULL) {
        return false;
    }
    session_give(s);
    if (body_begins_with(r, GZIP_MAGIC) && !gzip_unpack_body(r, r->server->options.max_load)) {
        return false;
    }
    if (spool_file(&r->body) < 0) {
        reply_error(r, 500, "cannot store the upload: %s", strerror(r->body.error));
        return false;
    }
    return true;
}

/* Replies with the outcome of a load, and with warnings about the schema if that may have changed. `outcome` is NULL
 * after the load of a file, which has no result. */
static void reply_results(struct http_request *r, const struct load_outcome *outcome)
{
    struct shape shape = {.timings = param_flag(r, "timings")};
    struct output out = {.pretty = param_flag(r, "pretty")};
    struct load_warnings warnings = {0};

    if (outcome == NULL || outcome->changed_schema) {
        load_warnings_init(&warnings, r->served);
    }
    results_begin(&out);
    if (outcome != NULL && outcome->error[0] != '\0') {
        results_add_error(&out, outcome->error);
    } else if (outcome != NULL) {
        results_add_write(&out, shape, outcome->last_insert_id, outcome->rows_affected, r->started_us);
    }
    results_end(&out,
        (struct summary){
            .timed_since_us = shape.timings ? r->started_us : 0, .warnings = warnings.texts, .n_warnings = warnings.n});
    if (out.failed) {
        reply_error(r, 500, "out of memory after the load; check the database for its outcome");
    } else {
        reply_bytes(r, outcome != NULL ? outcome->status : 200, TYPE_JSON, out.buffer, out.size);
    }
    output_free(&out);
    load_warnings_deinit(&warnings);
}

void load_post(struct http_request *r)
{
    struct load_outcome outcome;

    if (!prepare(r)) {
        return;
    }
    if (body_begins_with(r, SQLITE_MAGIC)) {
        if (load_file(r, 500)) {
            reply_results(r, NULL);
        }
    } else if (load_sql(r, &outcome)) {
        reply_results(r, &outcome);
    }
}

void load_boot(struct http_request *r)
{
    struct load_warnings warnings;

    if (!prepare(r)) {
        return;
    }
    if (!body_begins_with(r, SQLITE_MAGIC)) {
        reply_error(r, 400, "invalid SQLite data");
    } else if (load_file(r, 503)) {
        load_warnings_init(&warnings, r->served); /* for the log, since the answer has no body */
        load_warnings_deinit(&warnings);
        reply_empty(r, 200);
    }
}
