/* load_sql - runs an uploaded file of SQL on the database as it is, in the sandbox, one statement at a time.
 *
 * A statement outside a transaction commits by itself. The first failure ends the load, and rolls back an open
 * transaction. These are failures too: a statement takes longer than the statement timeout, the client goes away, or
 * the text ends inside a transaction, as a truncated dump does.
 *
 * The status is 200 after a failure too, as in rqlite, unless nothing could run: the upload is not SQL text
 * (load_text.h), or its first statement does not compile. */
#ifndef DUST_TOOLS_HTTP_LOAD_SQL_H
#define DUST_TOOLS_HTTP_LOAD_SQL_H

#include "tools/dust/http/core/request.h"

struct load_outcome {
    unsigned status;
    char error[HTTP_ERROR_MAX]; /* empty after success */
    bool changed_schema;        /* or may have */
    int64_t last_insert_id, rows_affected;
};

/* The body must be in its file. Returns false after a reply, if the load could not begin. */
bool load_sql(struct http_request *r, struct load_outcome *out);

#endif
