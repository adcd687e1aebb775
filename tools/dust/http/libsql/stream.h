/* stream - what a client of libSQL's protocol has in place of a connection. One request at a time.
 *
 * All of it travels in its baton, so a member keeps nothing, and any member can serve the next request. Only a transaction and
 * temporary objects cannot travel. A stream that has these is held by its member (held.h).
 *
 *   packed = struct stream_state, the URL, the pin, the settings, and each stored SQL after its id and its size
 *
 * Each text ends with a NUL, and an empty setting ends the settings. Numbers are in the machine's order. */
#ifndef DUST_TOOLS_HTTP_LIBSQL_STREAM_H
#define DUST_TOOLS_HTTP_LIBSQL_STREAM_H

#include "tools/dust/http/libsql/failure.h"
#include "tools/dust/http/libsql/pipeline.h"
#include "tools/dust/http/sql/change_counts.h"

#define STORED_SQL_MAX 256U
#define STORED_SQL_BYTES_MAX ((size_t)1 << 20)
#define SETTINGS_BYTES_MAX 2048U

enum foreign_keys { KEYS_BY_DEFAULT, KEYS_ON, KEYS_OFF };

struct stream_state {
    uint64_t id, sequence;    /* the id is random; each baton has the next sequence number */
    uint64_t user;            /* request.h */
    uint64_t member, process; /* that has given out the baton */
    struct change_counts counts;
    enum foreign_keys foreign_keys;
    bool has_transaction, has_temporary_objects;
    bool release_can_commit; /* the transaction has begun with SAVEPOINT */
    bool is_read_only;       /* or with READONLY */

    /* While it is set, the client takes itself to be in a transaction, so its statements must not run outside one. */
    enum loss loss;
    bool loss_is_known; /* a BEGIN or a COMMIT has failed, so statements run again. A ROLLBACK is still accepted */
};

struct stored_sql {
    int32_t id;
    uint32_t size;
    const char *text; /* borrowed from a pipeline, or from the packed stream */
};

/* All zeros for a new stream. */
struct sql_stream {
    struct stream_state state;
    const char *url, *pin;             /* of the process that has given out the baton; borrowed */
    char settings[SETTINGS_BYTES_MAX]; /* PRAGMAs to run in each session that the stream gets */
    size_t n_stored, stored_bytes;
    struct stored_sql stored[STORED_SQL_MAX];
};

static inline bool stream_is_held(const struct stream_state *s)
{
    return s->has_transaction || s->has_temporary_objects;
}

/* The caller frees the result. NULL without memory. */
void *stream_pack(const struct sql_stream *s, size_t *size);

/* The bytes come from stream_pack, as their seal has proved, and must outlive the stream. */
void stream_unpack(struct sql_stream *s, const char *packed, size_t size);

/* Does all that needs no database, before any statement runs: stores and closes SQL, gives each step its text, and refuses
 * what follows `close`. So running a part of the pipeline again has none of that to undo. */
void stream_prepare(struct sql_stream *s, struct pipeline *p);

/* Keeps a PRAGMA of `size` bytes, in place of an earlier one of that name. False, and nothing has changed: it does not fit. */
bool stream_keep_setting(struct sql_stream *s, const char *sql, size_t size);

#endif
