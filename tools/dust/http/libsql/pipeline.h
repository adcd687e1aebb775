/* pipeline - decodes the JSON body of a request in libSQL's protocol. It does no I/O.
 *
 *   a pipeline   {"baton": null, "requests": [{"type": "execute", "stmt": {"sql": "SELECT ?", "args": [...]}}, ...]}
 *   a cursor     {"baton": null, "batch": {"steps": [{"condition": {...}, "stmt": {...}}, ...]}}
 *
 * A cursor becomes a pipeline of one batch. Unknown fields are ignored, and null stands for a missing one. */
#ifndef DUST_TOOLS_HTTP_LIBSQL_PIPELINE_H
#define DUST_TOOLS_HTTP_LIBSQL_PIPELINE_H

#include "tools/dust/http/sql/body.h"

enum request_type {
    REQUEST_CLOSE,
    REQUEST_GET_AUTOCOMMIT,
    REQUEST_STORE_SQL,
    REQUEST_CLOSE_SQL,
    REQUEST_DESCRIBE,
    REQUEST_SEQUENCE,
    REQUEST_EXECUTE,
    REQUEST_BATCH,
    REQUEST_TYPES
};
extern const char *const request_type_names[REQUEST_TYPES];

enum condition_type { IF_OK, IF_ERROR, IF_NOT, IF_AND, IF_OR, IF_AUTOCOMMIT, CONDITION_TYPES };

struct condition {
    enum condition_type type;
    size_t step; /* an earlier one of the batch */
    struct condition *parts;
    size_t n_parts;
};

/* An error that is kept until it is written. Without a code, there is none. */
struct kept_error {
    const char *code, *message;
};

struct step {
    struct condition *condition; /* or NULL */
    struct item item;            /* without SQL if it has only an id, until stream.h has looked that up */
    int32_t sql_id;
    bool wants_rows;

    /* Set when it runs. A step that was skipped has neither. */
    bool has_succeeded;
    struct kept_error error;
};

/* Only a batch can have several steps. `close` and `get_autocommit` have none, and the others one. */
struct stream_request {
    enum request_type type;
    struct step *steps;
    size_t n_steps;
    struct kept_error refusal; /* set by stream.h if the request must not run */
};

/* It owns everything that it points to. */
struct pipeline {
    const char *baton; /* or NULL */
    struct stream_request *requests;
    size_t n_requests;
    bool is_cursor, closes;
    struct pipeline_block *blocks;
};

/* Returns as parsing_decode. After a failure there is nothing to free. */
unsigned pipeline_from_json(struct pipeline *p, bool is_cursor, const char *text, size_t n, struct json_limits limits,
    char error[BODY_ERROR_MAX]);

/* Returns a copy, with a NUL after it, that lasts as long as the pipeline. NULL without memory. */
char *pipeline_keep(struct pipeline *p, const char *bytes, size_t size);

/* `steps` are those of the condition's batch. */
bool condition_holds(const struct condition *c, const struct step *steps, bool is_autocommit);

void pipeline_free(struct pipeline *p);

#endif
