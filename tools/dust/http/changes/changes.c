#include "tools/dust/http/changes/changes.h"

#include <microhttpd.h>
#include <stdlib.h>

#include "tools/dust/http/changes/event_stream.h"
#include "tools/dust/http/core/access.h"
#include "tools/dust/http/core/params.h"
#include "tools/dust/http/core/reply.h"

/* Sets the database whose changes the request follows. Returns false after a reply. */
static bool choose_database(struct http_request *r, struct feed_query *q)
{
    bool all = param_flag(r, "all");

    if (all && r->database[0] != '\0') {
        reply_error(r, MHD_HTTP_BAD_REQUEST, "the URL has both a database's name and \"all\". Leave one of them out");
    } else if (all) {
        access_check_all_databases(r);
    } else if (http_database_is_directory(r->served)) {
        reply_error(r, MHD_HTTP_NOT_FOUND,
            "this member serves a directory, so the URL must name a database: /NAME/changes. GET /databases lists "
            "them, and /changes?all follows all of them");
    }
    q->database = all ? NULL : r->served->id == 0 ? "" : r->database;
    return r->status == 0;
}

/* Sets the cursor after which the stream begins, from Last-Event-ID or else from `after`. A client that reconnects
 * repeats its first URL, so the header is the newer of the two. */
static bool choose_start(struct http_request *r, struct feed_query *q, struct feed_cursor *after)
{
    const char *header = request_header(r, LAST_EVENT_ID);
    bool resumes = header != NULL && header[0] != '\0';
    const char *text = resumes ? header : param_text(r, "after");
    struct err e;

    if (text != NULL && feed_cursor_parse(text, after, &e) != DUST_OK) {
        reply_error(r, MHD_HTTP_BAD_REQUEST, "%s: %s", resumes ? LAST_EVENT_ID : "after", e.text);
    }
    q->after = text != NULL ? after : NULL;
    return r->status == 0;
}

static bool check_tables(struct http_request *r, const struct feed_query *q)
{
    for (size_t i = 0; i < q->n_tables && r->status == 0; i++) {
        if (q->tables[i][0] == '\0') {
            reply_error(r, MHD_HTTP_BAD_REQUEST, "table is empty. Give a table's name, or leave it out for all tables");
        }
    }
    return r->status == 0;
}

/* Answers a request for the change feed: builds the query from the parameters, and streams the events. */
void changes_get(struct http_request *r)
{
    /* The first call only counts the tables. */
    size_t n = param_texts(r, "table", NULL, 0);
    const char **tables = (const char **)calloc(n + 1, sizeof *tables);
    struct feed_query q = {.path = r->server->path, .form = FORM_OWN, .tables = tables, .n_tables = n};
    struct feed_cursor after;

    if (tables == NULL) {
        reply_error(r, MHD_HTTP_SERVICE_UNAVAILABLE, "out of memory");
        return;
    }
    param_texts(r, "table", tables, n);
    if (choose_database(r, &q) && choose_start(r, &q, &after) && check_tables(r, &q)) {
        event_stream_reply(r, &q);
    }
    free((void *)tables);
}
