/* store - the SQLite database in a member's data directory in which the feed keeps its events and its copies of the member's
 * databases. One transaction of it holds both, so they agree after any crash. README.md in the folder above has its tables. */
#ifndef DUST_TOOLS_CHANGES_FEED_STORE_H
#define DUST_TOOLS_CHANGES_FEED_STORE_H

#include <sqlite3.h>

#include "tools/dust/changes/format/cursor.h"
#include "vfs/format/log_record.h"

/* An event's key is its transaction's index, followed by the number of the piece. */
#define PIECE_BITS 24

enum piece_flag {
    PIECE_ENDS_PART = 1,
    PIECE_ENDS_TRANSACTION = 2,
    PIECE_IS_MERGED = 4,
    PIECE_IS_ERROR = 8, /* its text is the error, as a JSON string */
    PIECE_OF_FIRST_DATABASE = 16,
    PIECE_IS_GAP = 32, /* a merged error that stands for transactions of any database, and has none of their changes */
};

/* Each is prepared when it is first used. */
enum statement {
    SQL_BEGIN_READ,
    SQL_BEGIN_WRITE,
    SQL_COMMIT,
    SQL_PROGRESS_GET,
    SQL_PROGRESS_PUT,
    SQL_DATABASES_GET,
    SQL_DATABASE_PUT,
    SQL_DATABASE_DROP,
    SQL_BLOCK_GET,
    SQL_BLOCK_PUT,
    SQL_BLOCKS_DROP,
    SQL_CHUNK_GET,
    SQL_CHUNK_PUT,
    SQL_CHUNKS_DROP,
    SQL_EVENTS_GET,
    SQL_EVENT_PUT,
    SQL_EVENTS_DROP,
    SQL_FREE_PAGES,
    SQL_SHRINK,
    SQL_STATEMENTS
};

/* The columns of SQL_EVENTS_GET, and the parameters of SQL_EVENT_PUT less one. */
enum event_column {
    EVENT_KEY,
    EVENT_VERSION,
    EVENT_PART,
    EVENT_FLAGS,
    EVENT_SINCE,
    EVENT_TOTAL,
    EVENT_STORED,
    EVENT_TIME,
    EVENT_MEMBER,
    EVENT_DATABASE,
    EVENT_TEXT
};

/* All zeros: the feed is starting, and whatever else the store holds means nothing. */
struct feed_progress {
    struct vid cluster;
    struct log_cursor log;    /* the copies have every transaction up to here */
    uint64_t index;           /* and so have the events; it can be later than `log` if no transaction lies between */
    struct feed_cursor floor; /* the events after this are kept */
    struct feed_cursor last;  /* of the last event, or else the floor */
    uint64_t total;           /* bytes of all events since the start */
};

/* All zeros: closed. */
struct feed_store {
    sqlite3 *db;
    sqlite3_stmt *statements[SQL_STATEMENTS];
    bool has_failed;
    uint64_t restarted_ms; /* when it last waited for readers, to begin its write-ahead log again */
};

/* A store that is damaged, or of another format, is emptied. */
int feed_store_create(struct feed_store *s, const char *first_path, struct err *e);
int feed_store_open(struct feed_store *s, const char *first_path, struct err *e);

/* Rolls back. */
void feed_store_close(struct feed_store *s);

/* Outside a transaction. */
int feed_store_empty(struct feed_store *s, struct err *e);

/* Resets the statement, and binds `n` integers to its first parameters. NULL: it cannot be prepared, and stepping fails. */
sqlite3_stmt *feed_store_bind(struct feed_store *s, enum statement which, const uint64_t *values, unsigned n);

/* Resets the statement unless it has a row. `has_row` may be NULL for one that gives none. DUST_CORRUPT: empty the store. */
int feed_store_step(struct feed_store *s, sqlite3_stmt *stmt, bool *has_row, struct err *e);

/* For a statement with up to two parameters and no result. */
int feed_store_run(struct feed_store *s, enum statement which, uint64_t first, uint64_t second, struct err *e);

int feed_store_damaged(struct feed_store *s, struct err *e);

int feed_progress_load(struct feed_store *s, struct feed_progress *out, struct err *e);
int feed_progress_save(struct feed_store *s, const struct feed_progress *p, struct err *e);

/* Gives some free space back to the file system, if there is much. Outside a transaction. */
int feed_store_shrink(struct feed_store *s, struct err *e);

static inline uint64_t column_number(sqlite3_stmt *stmt, int column)
{
    return (uint64_t)sqlite3_column_int64(stmt, column);
}

struct vid column_vid(sqlite3_stmt *stmt, int column);

/* What a cursor has of an id. It is never 0. */
static inline uint32_t cursor_check(const struct vid *id)
{
    return get_be32(id->b) != 0 ? get_be32(id->b) : 1;
}

#endif
