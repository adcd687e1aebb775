/* answer - writes the response to a pipeline, as one JSON object, or to a cursor, as a line of JSON for each entry.
 *
 * The whole response is stored before any of it is sent. So a slow client holds no session and no lock, no row is shown before its
 * statement has committed, and a transaction that aborts can be cut out and run again. */
#ifndef DUST_TOOLS_HTTP_LIBSQL_ANSWER_H
#define DUST_TOOLS_HTTP_LIBSQL_ANSWER_H

#include <sqlite3.h>

#include "tools/dust/http/core/request.h"
#include "tools/dust/http/libsql/failure.h"
#include "tools/dust/http/libsql/pipeline.h"
#include "tools/dust/http/util/output.h"

#define ANSWER_BYTES_MAX ((uint64_t)1 << 30)

struct answer {
    struct output out;
    struct spool spool;
    bool is_cursor;
};

void answer_begin(struct answer *a, const char *dir, bool is_cursor);

/* Returns false if the response has passed its limit. Ask before each statement; answer_add_row asks by itself. */
bool answer_check_room(const struct answer *a, struct failure *failure);

/* Goes back to an earlier a->out.at. */
void answer_cut(struct answer *a, struct output_place place);

/* Replies, and frees the answer. `baton` is NULL if the stream is closed. */
void answer_reply(struct answer *a, struct http_request *r, const char *baton);

/* ---- one request of the pipeline: either the first, or the other two around its result ---- */

void answer_refuse(struct answer *a, struct kept_error error);
void answer_open(struct answer *a, const struct stream_request *request);
void answer_close(struct answer *a, const struct stream_request *request);

/* ---- results ---- */

void answer_autocommit(struct answer *a, bool is_autocommit);

/* `stmt` is NULL, here and below, for a statement without columns and parameters. */
void answer_description(struct answer *a, sqlite3_stmt *stmt);

/* A statement's result. Begin it after the first step, in which SQLite may prepare the statement again for a new schema. */
void answer_begin_rows(struct answer *a, size_t step, sqlite3_stmt *stmt);
bool answer_add_row(struct answer *a, sqlite3_stmt *stmt, struct failure *failure);

/* `rowid` is NULL unless the statement is one that changes rows. */
void answer_end_rows(struct answer *a, int64_t changes, const int64_t *rowid);

/* In place of the result of a batch's step that has failed or was skipped. */
void answer_no_rows(struct answer *a, size_t step, struct kept_error error);

#endif
