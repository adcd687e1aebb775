/* A transaction is cut into parts between two changes, at places that depend only on the changes, so a cursor within it means the
 * same on every member. A part is one piece in the store, unless it has a long value. */
#include "tools/dust/changes/feed/events.h"

#include "vfs/util/wall_clock.h"

#define PART_SIZE ((size_t)192 << 10)
#define PIECE_OVERHEAD 64u /* bytes in the store beside its text */

/* Stores the text that has been written as the transaction's next piece, and empties it. */
static int store_piece(struct events *v, unsigned flags, struct err *e)
{
    const struct event_head *h = &v->head;
    struct buffer *text = &v->writer.text;
    uint64_t total = v->progress->total + text->len + PIECE_OVERHEAD;
    const uint64_t numbers[EVENT_DATABASE] = {h->index << PIECE_BITS | v->piece, h->version, v->part,
        flags | (h->is_merged ? PIECE_IS_MERGED : 0) | (v->is_error ? PIECE_IS_ERROR : 0) |
            (v->is_first_database ? PIECE_OF_FIRST_DATABASE : 0) | (h->is_gap ? PIECE_IS_GAP : 0),
        h->since, total < v->total_max ? total : v->total_max, wall_clock_us(), h->time_us, h->member};
    sqlite3_stmt *stmt = feed_store_bind(v->store, SQL_EVENT_PUT, numbers, EVENT_DATABASE);

    /* Only a transaction of several pieces is given up at a stop. */
    if (v->piece != 0 && atomic_load(v->is_stopping)) {
        return err_set(e, DUST_INTERRUPTED, "interrupted");
    }
    if (++v->piece >> PIECE_BITS != 0) {
        return err_set(e, DUST_TOOBIG, "a transaction is too large for the change feed");
    }
    if (stmt != NULL) {
        sqlite3_bind_text(stmt, EVENT_DATABASE + 1, v->database, -1, SQLITE_STATIC);
        sqlite3_bind_blob(stmt, EVENT_TEXT + 1, text->data, (int)text->len, SQLITE_STATIC);
    }
    v->progress->total = numbers[EVENT_TOTAL];

    /* If this piece ends a part, the next piece begins the next part. */
    v->part += (flags & PIECE_ENDS_PART) != 0;
    v->part_start = (flags & PIECE_ENDS_PART) != 0 ? v->piece : v->part_start;
    v->part_size = (flags & PIECE_ENDS_PART) != 0 ? 0 : v->part_size + text->len;
    v->is_error = false;
    text->len = 0;
    return feed_store_step(v->store, stmt, NULL, e);
}

static int flush(struct json_writer *w, struct err *e)
{
    return store_piece(w->user, 0, e);
}

/* Ends the present part if it has at least `size` bytes. */
static int end_part_from(struct events *v, size_t size, struct err *e)
{
    return v->part_size + v->writer.text.len >= size ? store_piece(v, PIECE_ENDS_PART, e) : DUST_OK;
}

void events_begin(struct events *v, const struct event_head *head)
{
    v->head = *head;
    v->total_max = v->progress->total + (v->keep_bytes + 1) / 2;
    v->piece = v->part = v->part_start = 0;
    v->part_size = 0;
    v->is_error = false;
    v->writer = (struct json_writer){true, flush, v, v->writer.text};
    v->writer.text.len = 0;
}

int events_choose_database(struct events *v, const char *name, bool is_first, struct err *e)
{
    /* A part belongs to one database. */
    int rv = end_part_from(v, 1, e);

    v->database = name;
    v->is_first_database = is_first;
    return rv;
}

static int take_schema(void *user, const struct schema_change *change, struct err *e)
{
    struct events *v = user;
    int rv = end_part_from(v, PART_SIZE, e);

    return rv == DUST_OK ? json_write_schema(&v->writer, change, e) : rv;
}

static int take_row(void *user, const struct row_change *change, struct err *e)
{
    struct events *v = user;
    int rv = end_part_from(v, PART_SIZE, e);

    return rv == DUST_OK ? json_write_row(&v->writer, change, e) : rv;
}

int events_take_storage(void *user, const struct storage_change *change, struct err *e)
{
    struct events *v = user;
    int rv = end_part_from(v, PART_SIZE, e);

    return rv == DUST_OK ? json_write_storage(&v->writer, change, e) : rv;
}

struct change_sink events_sink(struct events *v)
{
    return (struct change_sink){take_schema, take_row, v};
}

/* The present part may end in the middle of a row, so it is taken back. */
int events_add_error(struct events *v, const char *text, struct err *e)
{
    uint64_t key = v->head.index << PIECE_BITS;
    int rv = feed_store_run(v->store, SQL_EVENTS_DROP, key | v->part_start, key | v->piece, e);

    v->piece = v->part_start;
    v->part_size = v->writer.text.len = 0;
    v->is_error = true;
    return rv != DUST_OK || json_append_string(&v->writer.text, text) ? rv : out_of_memory(e);
}

int events_end(struct events *v, struct err *e)
{
    v->progress->last =
        (struct feed_cursor){v->head.index, v->progress->floor.cluster, v->head.is_merged ? 0 : v->head.version, 0};
    return store_piece(v, PIECE_ENDS_PART | PIECE_ENDS_TRANSACTION, e);
}

/* Deletes the oldest events that are beyond the limits of size or age, and raises the floor past them. */
int events_trim(struct events *v, uint64_t stored_us, struct err *e)
{
    struct feed_cursor *floor = &v->progress->floor;
    uint64_t from = (floor->index + 1) << PIECE_BITS, end = from;
    sqlite3_stmt *stmt = feed_store_bind(v->store, SQL_EVENTS_GET, &from, 1);
    bool has_row;
    int rv;

    while ((rv = feed_store_step(v->store, stmt, &has_row, e)) == DUST_OK && has_row &&
           (v->progress->total - column_number(stmt, EVENT_TOTAL) >= v->keep_bytes ||
               column_number(stmt, EVENT_STORED) < stored_us)) {
        uint64_t flags = column_number(stmt, EVENT_FLAGS);

        /* Only whole transactions are removed, so the floor moves only at a transaction's last piece. */
        if ((flags & PIECE_ENDS_TRANSACTION) != 0) {
            end = column_number(stmt, EVENT_KEY) + 1;
            floor->index = column_number(stmt, EVENT_KEY) >> PIECE_BITS;
            floor->version = (flags & PIECE_IS_MERGED) != 0 ? 0 : (uint32_t)column_number(stmt, EVENT_VERSION);
        }
    }
    sqlite3_reset(stmt);
    return rv == DUST_OK && end != from ? feed_store_run(v->store, SQL_EVENTS_DROP, from, end, e) : rv;
}
