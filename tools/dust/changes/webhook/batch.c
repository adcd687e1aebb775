/* Receivers drop a message whose index they have had. So a transaction is one message, unless parts.h has to cut it, and the message about
 * a gap has the index at which the gap ends: a receiver that has had that index has missed nothing.
 *
 * A merged event counts as a gap. The receiver may have had some of its transactions from another member, and then the sum does
 * not fit what it has. */
#include "tools/dust/changes/webhook/batch.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "tools/dust/changes/format/change_json.h"

#define PIECES_PER_LOOK 64u

/* One call of batch_fill. */
struct filling {
    struct batch *b;
    const struct batch_request *r;
    uint64_t complete; /* the size of the body after its last whole message */
    bool is_open;      /* a message has begun */
    struct {
        uint64_t size, index, gap_end;
    } before_last; /* the batch without its last whole message */
};

static int put(struct batch *b, const char *text, struct err *e)
{
    return body_append(&b->body, text, strlen(text), e);
}

static int put_database(struct batch *b, const char *name, struct err *e)
{
    struct buffer text = {.data = NULL};
    int rv = json_append_string(&text, name) ? put(b, ",\"database\":", e) : out_of_memory(e);

    if (rv == DUST_OK) {
        rv = body_append(&b->body, (const char *)text.data, text.len, e);
    }
    buffer_free(&text);
    return rv;
}

/* Writes a message's fields up to its first event, and before the first message also the start of the body. */
static int begin_message(struct filling *f, const struct feed_piece *p, struct err *e)
{
    char text[160];
    int n = f->b->n != 0 ? snprintf(text, sizeof text, ",")
                         : snprintf(text, sizeof text, "{\"node_id\":\"%" PRIu64 "\",\"payload\":[", f->r->member);
    int rv;

    n += snprintf(text + n, sizeof text - (size_t)n, "{\"index\":");

    /* parts.c replaces the index of the first message, so note where it is. */
    f->b->index_at = f->b->n == 0 ? (uint64_t)n : f->b->index_at;
    n += snprintf(text + n, sizeof text - (size_t)n, "%" PRIu64, p->cursor.index);
    f->b->index_end = f->b->n == 0 ? (uint64_t)n : f->b->index_end;
    if (p->time_us != 0) {
        snprintf(text + n, sizeof text - (size_t)n, ",\"commit_timestamp\":%" PRIu64, p->time_us / 1000);
    }
    rv = put(f->b, text, e);
    if (rv == DUST_OK && p->database[0] != '\0') {
        rv = put_database(f->b, p->database, e);
    }
    return rv == DUST_OK ? put(f->b, ",\"events\":[", e) : rv;
}

/* Appends a piece of a transaction, and begins or ends its message as needed. */
static int add_piece(struct filling *f, const struct feed_piece *p, struct err *e)
{
    struct batch *b = f->b;
    int rv = f->is_open ? DUST_OK : begin_message(f, p, e);

    b->events_at = f->is_open || b->n != 0 ? b->events_at : b->body.size;
    f->is_open = true;
    if (rv == DUST_OK) {
        rv = body_append(&b->body, p->text, p->len, e);
    }
    if (rv == DUST_OK && p->is_last) {
        rv = put(b, "]}", e);
    }
    if (rv == DUST_OK && p->is_last) {
        f->is_open = false;

        /* Keep what drop_last_message needs, in case this message makes the body too large. */
        f->before_last.size = f->complete;
        f->before_last.index = b->index;
        f->before_last.gap_end = b->gap_end;
        f->complete = b->body.size;
        b->first = b->n++ == 0 ? p->cursor.index : b->first;
        b->index = p->cursor.index;
        if (b->time_us == 0) {
            b->time_us = p->time_us;
        }
        b->gap_end = p->is_merged ? b->index : b->gap_end;
    }
    return rv;
}

/* Adds a message whose one event says that the changes up to `end` are lost. */
static int add_gap(struct filling *f, struct feed_cursor end, struct err *e)
{
    char text[256];
    int len = snprintf(text, sizeof text,
        "{\"op\":\"UNKNOWN\",\"error\":\"the changes after index %" PRIu64 " and up to index %" PRIu64
        " are no longer kept. Read the tables again\"}",
        f->b->index, end.index);

    f->b->gap_end = end.index;
    return add_piece(
        f, &(struct feed_piece){.text = text, .len = (size_t)len, .is_last = true, .cursor = end, .database = ""}, e);
}

static void close_reader(struct batch *b)
{
    feed_reader_close(b->reader);
    b->reader = NULL;
}

/* Opens a reader after the delivered index. */
static int open_reader(struct filling *f, struct err *e)
{
    struct feed_query q = {.path = f->r->path, .form = FORM_RQLITE, .after = &f->r->after};
    struct batch *b = f->b;
    int rv = feed_reader_open(&q, &b->reader, e);

    if (rv != DUST_STALE || !f->r->may_skip) {
        return rv;
    }

    /* The feed lacks that index, and the request allows a gap. Begin at the oldest event, and say what is missing. */
    q.after = &(struct feed_cursor){.index = 0};
    rv = feed_reader_open(&q, &b->reader, e);
    return rv == DUST_OK && feed_reader_cursor(b->reader).index > b->index
               ? add_gap(f, feed_reader_cursor(b->reader), e)
               : rv;
}

static int take_piece(struct filling *f, const struct feed_piece *p, struct err *e)
{
    if (p->cursor.index <= f->b->index) { /* the reader had to begin at the oldest event */
        return DUST_OK;
    }
    if (p->is_merged && !f->r->may_skip) {
        return err_set(
            e, DUST_STALE, "this member has only the sum of the transactions up to index %" PRIu64, p->cursor.index);
    }
    return add_piece(f, p, e);
}

/* Moves the batch's index past the transactions that change no row. They count as delivered, so that the position does
 * not grow old among them. */
static void pass_over_others(struct batch *b)
{
    uint64_t index = feed_reader_index(b->reader), given = feed_reader_cursor(b->reader).index;

    index = given > index ? given : index;
    b->index = index > b->index ? index : b->index;
}

/* Adds transactions until the batch is full, or the feed has no more. */
static int read_feed(struct filling *f, unsigned wait_ms, struct err *e)
{
    struct batch *b = f->b;
    int rv = DUST_OK;

    for (unsigned i = 1; rv == DUST_OK && f->complete < f->r->size; i++) {
        struct feed_piece p;

        rv = feed_reader_next(b->reader, &p, e);

        /* Between messages, send what there is rather than wait for more. */
        if (rv == DUST_AGAIN && !f->is_open && (b->n != 0 || wait_ms == 0)) {
            pass_over_others(b);
            return DUST_OK;
        }

        /* The callback also renews the lock, so it is called before each wait and throughout a long read. */
        if ((rv == DUST_AGAIN || (rv == DUST_OK && (!p.is_last || i % PIECES_PER_LOOK == 0))) &&
            f->r->is_cancelled(f->r->user)) {
            return err_set(e, DUST_INTERRUPTED, "interrupted");
        }
        if (rv == DUST_AGAIN) {
            feed_reader_wait(b->reader, wait_ms);
            wait_ms = f->is_open ? wait_ms : 0;
            rv = DUST_OK;
        } else if (rv == DUST_OK) {
            rv = take_piece(f, &p, e);
        }
    }
    return rv;
}

/* Takes the last message out of the batch. The reader has passed it, so the next batch needs a new one. */
static void drop_last_message(struct filling *f)
{
    struct batch *b = f->b;

    close_reader(b);
    body_truncate(&b->body, f->before_last.size);
    b->index = f->before_last.index;
    b->gap_end = f->before_last.gap_end;
    b->n--;
}

/* Builds the next request's body from the transactions that follow r->after in the feed. After an error the whole
 * messages are kept. The next batch meets the error again, if it lasts. */
int batch_fill(struct batch *b, const struct batch_request *r, unsigned wait_ms, struct err *e)
{
    struct filling f = {.b = b, .r = r};
    int rv;

    /* The last batch's reader can be used again only if this batch begins where that one ended. */
    if (b->index != r->after.index) {
        close_reader(b);
    }
    body_truncate(&b->body, 0);
    *b = (struct batch){.body = b->body, .index = r->after.index, .reader = b->reader};
    rv = b->reader == NULL ? open_reader(&f, e) : DUST_OK;
    if (rv == DUST_OK) {
        rv = read_feed(&f, wait_ms, e);
    }
    if (rv != DUST_OK) {
        close_reader(b);
        body_truncate(&b->body, f.complete);
    }
    if (b->n > 1 && b->body.size + strlen("]}") > r->limit) {
        drop_last_message(&f);
    }
    if (b->n != 0 && (rv = put(b, "]}", e)) != DUST_OK) {
        close_reader(b);
        b->n = 0;
    }
    return rv;
}

int batch_announce(struct batch *b, const struct batch_request *r, const char *event, struct err *e)
{
    const struct feed_piece p = {
        .text = event, .len = strlen(event), .is_last = true, .cursor = r->after, .database = ""};
    struct filling f = {.b = b, .r = r};

    batch_free(b);
    if (add_piece(&f, &p, e) != DUST_OK || put(b, "]}", e) != DUST_OK) {
        b->n = 0;
        return e->code;
    }
    return DUST_OK;
}

void batch_free(struct batch *b)
{
    close_reader(b);
    body_release(&b->body);
    *b = (struct batch){.body = b->body};
}
