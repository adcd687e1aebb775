/* results - the frame of a data route's response: {"results":[...],"error":"...","time":0.01, ...}. */
#ifndef DUST_TOOLS_HTTP_RESULTS_H
#define DUST_TOOLS_HTTP_RESULTS_H

#include "tools/dust/http/core/request.h"
#include "tools/dust/http/sql/rows.h"
#include "tools/dust/http/util/output.h"

/* What follows the results. Whatever is zero or empty is left out. */
struct summary {
    const char *error;
    uint64_t timed_since_us; /* by clock_us() */
    uint64_t sequence_number, raft_index;
    char *const *warnings;
    size_t n_warnings;
};

void results_begin(struct output *o);
void results_end(struct output *o, struct summary summary);

/* One whole result. */
void results_add_error(struct output *o, const char *error);

/* Members of a result. The first is left out if it is 0. */
void results_put_integer(struct output *o, const char *key, int64_t value);
void results_put_time(struct output *o, uint64_t since_us);

/* Adds the result of a write that began at `since_us`. */
void results_add_write(
    struct output *o, struct shape shape, int64_t last_insert_id, int64_t rows_affected, uint64_t since_us);

/* Moves a full output to the spool, or drops its bytes if that is NULL. Returns false, with the cause in `error`, if the
 * results cannot be stored. */
bool results_store(struct output *o, struct spool *spool, char error[HTTP_ERROR_MAX]);

/* Drops the results after `place`, also those that are in the spool already. */
void results_cut(struct output *o, struct spool *spool, struct output_place place);

/* Answers with 200 and what is in the output, and frees that. */
void results_reply(struct http_request *r, struct output *o);

/* Answers with 200, no results and this summary. */
void results_reply_none(struct http_request *r, struct summary summary);

#endif
