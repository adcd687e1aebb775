/* A reader takes a batch of pieces in one short transaction of the store. It checks its cursor every time, because the feed may
 * have removed old events, or started again, in between.
 *
 * Invariant: a reader gives the events after its cursor without a gap, or fails. */
#include "tools/dust/changes/feed/reader.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>

#include "tools/dust/changes/feed/render.h"
#include "tools/dust/changes/feed/state.h"
#include "tools/dust/changes/feed/store.h"
#include "tools/dust/common/statement.h"
#include "vfs/format/lineage.h"

#define BATCH_PIECES 512u
#define BATCH_SIZE ((size_t)256 << 10)
#define OLDEST_BATCH_SIZE ((size_t)4 << 20) /* a head start on the feed, which is about to remove these events */

struct feed_reader {
    struct feed_state *state;
    struct feed_store store;
    struct renderer renderer;
    uint32_t count; /* of the state, before the last batch */
    bool has_more;  /* the last batch did not reach the end */

    bool is_restored;
    bool has_cursor;
    struct feed_cursor read; /* after the last complete part that was taken from the store */
    uint64_t next_key;       /* 0: it has not been found yet */
    uint64_t index;
    struct feed_cursor given;

    struct buffer text;
    unsigned n, next;
    struct batched {
        struct feed_piece piece; /* without its pointers */
        size_t text, database;   /* offsets */
    } batch[BATCH_PIECES];
};

static int too_old(const struct feed_cursor *c, const char *why, uint64_t index, struct err *e)
{
    return err_set(e, DUST_STALE,
        "the cursor at index %" PRIu64 " is too old: %s %" PRIu64
        ". Try another member, or read the tables again and follow from then on",
        c->index, why, index);
}

static int is_foreign(const char *what, struct err *e)
{
    return err_set(e, DUST_MISUSE, "the cursor is from %s. Read the tables again, and follow from then on", what);
}

static int other_history(struct err *e)
{
    return is_foreign("a transaction that this cluster does not have", e);
}

static int starting(struct err *e)
{
    return err_set(e, DUST_AGAIN, "the change feed is starting, and copies the member's databases first");
}

/* Checks that the store has the cursor's history, and can go on from there without a gap. The statement is at the first
 * piece from the cursor's transaction on, if there is one. */
static int check_cursor(const struct feed_cursor *c, sqlite3_stmt *stmt, bool has_row, struct err *e)
{
    uint64_t index = has_row ? column_number(stmt, EVENT_KEY) >> PIECE_BITS : 0;
    bool is_merged = has_row && (column_number(stmt, EVENT_FLAGS) & PIECE_IS_MERGED) != 0;
    bool has_version = has_row && c->version == column_number(stmt, EVENT_VERSION);

    /* A merged event cannot be entered in the middle: neither between its transactions, nor at a part that was counted
     * in another event. */
    if (is_merged && (index == c->index ? c->part != 0 && !has_version : column_number(stmt, EVENT_SINCE) < c->index)) {
        bool is_gap = (column_number(stmt, EVENT_FLAGS) & PIECE_IS_GAP) != 0;

        return too_old(c,
            is_gap ? "this member keeps the changes after index"
                   : "this member has only the sum of the transactions from there up to index",
            index, e);
    }
    if (index == c->index) {
        return is_merged || has_version || (c->version == 0 && c->part == 0) ? DUST_OK : other_history(e);
    }

    /* No event has this index, so the cursor must not name a transaction. */
    return c->version == 0 && c->part == 0 ? DUST_OK : other_history(e);
}

static bool wants_oldest(const struct feed_reader *r)
{
    return r->has_cursor && r->read.index == 0 && r->read.cluster == 0;
}

static uint64_t first_key_after(uint64_t index)
{
    return (index + 1) << PIECE_BITS;
}

/* Sets next_key for a cursor that is at the floor. The store no longer has the transaction at the floor, so only its
 * version can be compared. */
static int locate_at_floor(struct feed_reader *r, const struct feed_progress *p, struct err *e)
{
    const struct feed_cursor *c = &r->read;
    bool has_both_versions = c->version != 0 && p->floor.version != 0;

    if (r->next_key == 0) {
        r->next_key = first_key_after(c->index);
    }
    if (has_both_versions && c->version != p->floor.version) {
        return other_history(e);
    }
    return DUST_OK;
}

/* Sets next_key to the first piece after the cursor. The statement stands as for check_cursor. */
static int find_next_key(struct feed_reader *r, sqlite3_stmt *stmt, struct err *e)
{
    const struct feed_cursor *c = &r->read;

    if (c->part == 0) {
        r->next_key = first_key_after(c->index);
        return DUST_OK;
    }

    /* The cursor lies inside a transaction, so skip the parts that it has passed. */
    while (column_number(stmt, EVENT_PART) < c->part) {
        bool has_row, is_same_transaction;
        int rv = feed_store_step(&r->store, stmt, &has_row, e);

        if (rv != DUST_OK) {
            return rv;
        }
        is_same_transaction = has_row && column_number(stmt, EVENT_KEY) >> PIECE_BITS == c->index;
        if (!is_same_transaction) {
            return other_history(e);
        }
    }
    r->next_key = column_number(stmt, EVENT_KEY);
    return DUST_OK;
}

/* Checks the cursor against the stored events, and sets next_key if that is not known yet. */
static int locate_in_store(struct feed_reader *r, struct err *e)
{
    uint64_t key = r->read.index << PIECE_BITS;
    sqlite3_stmt *stmt = feed_store_bind(&r->store, SQL_EVENTS_GET, &key, 1);
    bool has_row;
    int rv = feed_store_step(&r->store, stmt, &has_row, e);

    if (rv == DUST_OK) {
        rv = check_cursor(&r->read, stmt, has_row, e);
    }
    if (rv == DUST_OK && r->next_key == 0) {
        rv = find_next_key(r, stmt, e);
    }
    sqlite3_reset(stmt);
    return rv;
}

static bool is_before_floor(const struct feed_cursor *c, const struct feed_progress *p)
{
    if (c->index == p->floor.index) {
        return c->part != 0;
    }
    return c->index < p->floor.index;
}

/* Checks the cursor, and sets next_key, unless the feed has not come as far as the cursor. */
static int locate(struct feed_reader *r, const struct feed_progress *p, struct err *e)
{
    struct feed_cursor *c = &r->read;
    bool names_cluster = r->has_cursor && c->cluster != 0;

    if (names_cluster && c->cluster != p->floor.cluster) {
        return is_foreign("another cluster, or from before this one was restored", e);
    }

    /* On the first call, "the end" or "the oldest event" becomes a real cursor. */
    if (!r->has_cursor) {
        *c = p->last;
    } else if (wants_oldest(r)) {
        *c = p->floor;
    }
    r->has_cursor = true;
    r->is_restored = lineage_is_restored(&p->cluster);
    c->cluster = p->floor.cluster;
    if (is_before_floor(c, p)) {
        return too_old(c, "this member keeps the changes after index", p->floor.index, e);
    }

    /* The cursor is from a member that is ahead of this one, so the reader has to wait. */
    if (c->index > p->index) {
        r->next_key = 0;
        return DUST_OK;
    }
    if (c->index == p->floor.index) {
        return locate_at_floor(r, p, e);
    }
    return locate_in_store(r, e);
}

/* Reads the statement's row, and computes the cursor that follows the piece's part. */
static struct stored_piece read_piece(sqlite3_stmt *stmt, uint32_t cluster)
{
    struct stored_piece p = {column_number(stmt, EVENT_KEY) >> PIECE_BITS, column_number(stmt, EVENT_TIME),
        column_number(stmt, EVENT_MEMBER), (unsigned)column_number(stmt, EVENT_FLAGS),
        column_text(stmt, EVENT_DATABASE), sqlite3_column_blob(stmt, EVENT_TEXT), 0, {0}};

    p.len = (size_t)sqlite3_column_bytes(stmt, EVENT_TEXT);
    p.cursor = (struct feed_cursor){
        p.index, cluster, (uint32_t)column_number(stmt, EVENT_VERSION), (uint32_t)column_number(stmt, EVENT_PART) + 1};

    /* After a whole transaction the cursor has no part. A merged event's version is random, and no other member has
     * it. */
    if ((p.flags & PIECE_ENDS_TRANSACTION) != 0) {
        p.cursor.part = 0;
        p.cursor.version = (p.flags & PIECE_IS_MERGED) != 0 ? 0 : p.cursor.version;
    }
    return p;
}

/* Renders the statement's row, and adds the text to the batch. */
static int take_piece(struct feed_reader *r, sqlite3_stmt *stmt, struct err *e)
{
    const struct stored_piece p = read_piece(stmt, r->read.cluster);
    const char *database = (p.flags & (PIECE_OF_FIRST_DATABASE | PIECE_IS_MERGED)) != 0 ? "" : p.database;
    struct batched b = {{.is_first = !r->renderer.is_open, .cursor = p.cursor, .time_us = p.time_us}, r->text.len, 0};

    b.piece.is_merged = (p.flags & PIECE_IS_MERGED) != 0;
    b.piece.is_gap = (p.flags & PIECE_IS_GAP) != 0;
    if (!render(&r->renderer, &p, &r->text, &b.piece.is_last)) {
        return out_of_memory(e);
    }
    r->next_key = column_number(stmt, EVENT_KEY) + 1;
    r->read = (p.flags & PIECE_ENDS_PART) != 0 ? p.cursor : r->read;
    b.piece.len = r->text.len - b.text;
    b.database = r->text.len;

    /* The filter has left nothing of it. */
    if (b.piece.len == 0 && !b.piece.is_last) {
        return DUST_OK;
    }
    assert(r->n < BATCH_PIECES);
    r->batch[r->n++] = b;
    return buffer_append(&r->text, database, strlen(database) + 1) ? DUST_OK : out_of_memory(e);
}

/* Fills the batch from next_key on, and sets has_more unless it has reached the end of the store. */
static int take_pieces(struct feed_reader *r, size_t max_size, struct err *e)
{
    sqlite3_stmt *stmt = feed_store_bind(&r->store, SQL_EVENTS_GET, &r->next_key, 1);
    size_t size = 0;
    int rv = DUST_OK;

    for (unsigned i = 0; rv == DUST_OK && i < BATCH_PIECES && size < max_size; i++) {
        rv = feed_store_step(&r->store, stmt, &r->has_more, e);
        if (!r->has_more) {
            break;
        }

        /* The stored size counts, so that the work is bounded even if the filter leaves everything out. */
        size += (size_t)sqlite3_column_bytes(stmt, EVENT_TEXT);
        rv = take_piece(r, stmt, e);
    }
    sqlite3_reset(stmt);
    return rv;
}

/* Replaces the batch, in one read transaction of the store. On opening, only the cursor is checked. But if the oldest
 * events are wanted, they are read at once, because the feed's next commit may remove them. */
static int fetch(struct feed_reader *r, bool is_opening, struct err *e)
{
    bool only_checks = is_opening && !wants_oldest(r);
    size_t max_size = wants_oldest(r) ? OLDEST_BATCH_SIZE : BATCH_SIZE;
    struct feed_progress p = {.index = 0};
    int rv = feed_store_run(&r->store, SQL_BEGIN_READ, 0, 0, e);

    r->n = r->next = 0;
    r->text.len = 0;
    r->has_more = false;
    if (rv == DUST_OK) {
        rv = feed_progress_load(&r->store, &p, e);
    }

    /* The store has no progress during a first start, and no tables for a moment while the feed empties it. */
    if (rv == DUST_OK ? vid_none(&p.cluster) : rv == DUST_CORRUPT || rv == DUST_BUSY) {
        rv = starting(e);
    }
    if (rv == DUST_OK) {
        rv = locate(r, &p, e);
    }
    r->given = is_opening ? r->read : r->given;
    if (rv == DUST_OK && r->next_key != 0 && !only_checks) {
        rv = take_pieces(r, max_size, e);
    }

    /* The reader has had everything up to the feed's index only if this batch reaches the end. */
    r->index = rv == DUST_OK && !r->has_more && !only_checks ? p.index : r->index;
    if (!sqlite3_get_autocommit(r->store.db)) {
        feed_store_run(&r->store, SQL_COMMIT, 0, 0, NULL);
    }
    return rv;
}

/* Opens a reader on a running feed, at the query's cursor or else at the present end. */
int feed_reader_open(const struct feed_query *q, struct feed_reader **out, struct err *e)
{
    struct feed_reader *r = calloc(1, sizeof *r);
    char trouble[ERR_TEXT_MAX];
    int rv = r != NULL ? renderer_init(&r->renderer, q, e) : out_of_memory(e);

    *out = NULL;
    if (rv == DUST_OK) {
        rv = feed_state_open(q->path, &r->state, e);
    }
    if (rv == DUST_OK && !feed_state_is_running(r->state)) {
        rv = err_set(e, DUST_NOTFOUND, NO_FEED);
    }
    if (rv == DUST_OK) {
        r->has_cursor = q->after != NULL;
        r->read = q->after != NULL ? *q->after : r->read;
        rv = feed_store_open(&r->store, q->path, NULL) == DUST_OK ? fetch(r, true, e) : starting(e);
    }
    if (rv == DUST_AGAIN && feed_state_trouble(r->state, trouble)) {
        err_set(e, rv, "the change feed cannot start for now: %s", trouble);
    }
    if (rv != DUST_OK) {
        feed_reader_close(r);
        return rv;
    }
    r->has_more = true;
    *out = r;
    return DUST_OK;
}

int feed_reader_open_at_start(const struct feed_query *q, struct feed_reader **out, struct err *e)
{
    struct feed_cursor start = {.index = 0};
    struct feed_query query = *q;
    struct feed_state *state;
    int rv = feed_state_open(q->path, &state, e);

    *out = NULL;
    if (rv != DUST_OK) {
        return rv;
    }
    start.index = feed_state_run_start(state);
    feed_state_close(state);
    query.after = &start;
    rv = feed_reader_open(&query, out, e);

    /* The feed begins later than that, or with the event for a gap. */
    if (rv == DUST_STALE) {
        start.index = 0;
        rv = feed_reader_open(&query, out, e);
    }
    return rv;
}

void feed_reader_close(struct feed_reader *r)
{
    if (r != NULL) {
        feed_store_close(&r->store);
        feed_state_close(r->state);
        renderer_free(&r->renderer);
        buffer_free(&r->text);
        free(r);
    }
}

/* Fetches the next batch, or returns why there is none. */
static int fetch_or_explain(struct feed_reader *r, struct err *e)
{
    /* Read the state before the store. A commit in between then ends the next wait, and whatever the feed stored before
     * it stopped or got into trouble is read first. */
    uint32_t count = feed_state_count(r->state);
    bool is_running = feed_state_is_running(r->state), has_trouble;
    char trouble[ERR_TEXT_MAX];
    int rv;

    has_trouble = feed_state_trouble(r->state, trouble);
    r->count = count;
    rv = fetch(r, false, e);
    if (rv != DUST_OK && rv != DUST_AGAIN) {
        r->n = 0;
        return rv;
    }
    if (r->n != 0) {
        return DUST_OK;
    }

    /* The cursor moves past what the filter has left out, but not while an event or a transaction is unfinished. */
    r->given = rv == DUST_OK && !r->renderer.is_open && !r->renderer.owes_end ? r->read : r->given;
    if (r->has_more || (is_running && !has_trouble)) {
        return DUST_AGAIN;
    }
    return is_running ? err_set(e, DUST_NOLEADER, "the change feed cannot go on for now: %s", trouble)
                      : err_set(e, DUST_NOTFOUND, "the member's change feed has stopped");
}

int feed_reader_next(struct feed_reader *r, struct feed_piece *out, struct err *e)
{
    int rv = r->next == r->n ? fetch_or_explain(r, e) : DUST_OK;
    const struct batched *b = &r->batch[r->next];

    if (rv != DUST_OK) {
        return rv;
    }
    r->next++;
    *out = b->piece;
    out->text = (const char *)r->text.data + b->text;
    out->database = (const char *)r->text.data + b->database;
    r->given = out->is_last ? out->cursor : r->given;
    return DUST_OK;
}

bool feed_reader_has_more(const struct feed_reader *r)
{
    return r->has_more;
}

void feed_reader_wait(struct feed_reader *r, unsigned ms)
{
    if (!r->has_more) {
        feed_state_wait(r->state, r->count, ms);
    }
}

struct feed_cursor feed_reader_cursor(const struct feed_reader *r)
{
    return r->given;
}

bool feed_reader_is_restored(const struct feed_reader *r)
{
    return r->is_restored;
}

uint64_t feed_reader_index(const struct feed_reader *r)
{
    return r->index;
}
