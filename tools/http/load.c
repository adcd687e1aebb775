#include "tools/http/load.h"

#include <json-c/json.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tools/http/backup_read.h"
#include "tools/http/gzip.h"
#include "tools/http/load_file.h"
#include "tools/http/load_sql.h"
#include "tools/http/params.h"
#include "vfs/util/clock.h"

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

static void add_time(struct http_request *r, struct json_object *object)
{
    double seconds = (double)(clock_us() + 1 - r->started_us) / 1e6;
    char text[32];

    if (param_flag(r, "timings")) {
        snprintf(text, sizeof text, "%.6f", seconds);
        json_object_object_add(object, "time", json_object_new_double_s(seconds, text));
    }
}

static void add_count(struct json_object *object, const char *key, int64_t n)
{
    if (n != 0) {
        json_object_object_add(object, key, json_object_new_int64(n));
    }
}

/* `outcome` is NULL if the load has no result. */
static void reply_results(struct http_request *r, const struct load_outcome *outcome)
{
    struct json_object *reply = json_object_new_object(), *results = json_object_new_array();
    struct json_object *result = outcome != NULL ? json_object_new_object() : NULL;

    if (reply == NULL || results == NULL || (outcome != NULL && result == NULL)) {
        json_object_put(reply);
        json_object_put(results);
        json_object_put(result);
        reply_error(r, 500, "out of memory after the load; check the database for its outcome");
        return;
    }
    if (outcome != NULL && outcome->error[0] != '\0') {
        json_object_object_add(result, "error", json_object_new_string(outcome->error));
    } else if (outcome != NULL) {
        add_count(result, "last_insert_id", outcome->last_insert_id);
        add_count(result, "rows_affected", outcome->rows_affected);
        add_time(r, result);
    }
    if (outcome != NULL) {
        json_object_array_add(results, result);
    }
    json_object_object_add(reply, "results", results);
    add_time(r, reply);
    reply_json(r, 200, reply);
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
    } else if (r->body.size == 0) {
        reply_results(r, NULL);
    } else if (load_sql(r, &outcome)) {
        reply_results(r, &outcome);
    }
}

void load_boot(struct http_request *r)
{
    if (!prepare(r)) {
        return;
    }
    if (!body_begins_with(r, SQLITE_MAGIC)) {
        reply_error(r, 400, "invalid SQLite data");
    } else if (load_file(r, 503)) {
        reply_empty(r, 200);
    }
}
