#include "tools/dust/changes/webhook/parts.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define BLOCK_SIZE 4096u
#define BLOCKS_PER_LOOK 64u
#define FIELDS_SIZE 160u /* of what a part adds to the message, at most */
#define END "]}]}"
#define NEXT_PART "]},{\"index\":"
#define OP "\"op\":\""

#define SPLIT_EVENT                                                                                                    \
    "{\"op\":\"UNKNOWN\",\"reason\":\"split\",\"error\":\"this transaction is too large for one request, and its "     \
    "other parts follow with the same index. If you drop those, read the tables again\"},"
#define TOO_LARGE                                                                                                      \
    ",\"reason\":\"row_too_large\",\"error\":\"this row has changed, but is too large for a request. Read it from "    \
    "the table\"}"

/* Reads the events of a batch from a place between two of them. */
struct scanner {
    const struct batch *b;
    const struct batch_request *r;
    uint64_t at, end;
    uint64_t block_at, n_blocks;
    size_t block_len;
    char block[BLOCK_SIZE];
};

static struct scanner scanner_at(const struct batch *b, const struct batch_request *r, uint64_t offset)
{
    return (struct scanner){.b = b, .r = r, .at = b->events_at + offset, .end = b->body.size - strlen(END)};
}

/* Loads the block at the scanner's place. Now and then it asks whether the work is cancelled. */
static int read_block(struct scanner *s, struct err *e)
{
    if (++s->n_blocks % BLOCKS_PER_LOOK == 0 && s->r->is_cancelled(s->r->user)) {
        return err_set(e, DUST_INTERRUPTED, "interrupted");
    }
    s->block_at = s->at;
    s->block_len = s->end - s->at < BLOCK_SIZE ? (size_t)(s->end - s->at) : BLOCK_SIZE;
    return body_read(&s->b->body, s->at, s->block, s->block_len, e);
}

/* Moves past one event and the comma after it. */
static int skip_event(struct scanner *s, struct err *e)
{
    bool is_in_string = false, is_escaped = false;
    unsigned depth = 0;

    while (s->at < s->end) {
        char c;

        if (s->at - s->block_at >= s->block_len && read_block(s, e) != DUST_OK) {
            return e->code;
        }
        c = s->block[s->at++ - s->block_at];

        /* The event ends at the first comma that is outside all strings and objects. */
        if (is_in_string) {
            is_in_string = is_escaped || c != '"';
            is_escaped = !is_escaped && c == '\\';
        } else if (c == ',' && depth == 0) {
            break;
        } else {
            is_in_string = c == '"';
            depth = depth + (c == '{') - (c == '}');
        }
    }
    return DUST_OK;
}

static int count_events(struct parts *p, const struct batch *b, const struct batch_request *r, struct err *e)
{
    struct scanner s = scanner_at(b, r, 0);
    uint64_t total = 0;

    for (; s.at < s.end; total++) {
        if (skip_event(&s, e) != DUST_OK) {
            return e->code;
        }
    }
    p->total = total;
    return DUST_OK;
}

/* Sets p->n and p->len to the events of the next request: as many as fit, but at least one. */
static int choose_events(struct parts *p, const struct batch *b, const struct batch_request *r, struct err *e)
{
    /* The first part has the body's head around it. Each further event is a part with a head of its own, unless the
     * index has to be whole. */
    uint64_t frame = b->events_at + FIELDS_SIZE + (p->has_whole_index ? strlen(SPLIT_EVENT) : 0);
    uint64_t next_frame = p->has_whole_index ? 0 : strlen(NEXT_PART) + FIELDS_SIZE + b->events_at - b->index_end;
    struct scanner s = scanner_at(b, r, p->done_len);
    const uint64_t from = s.at;

    p->n = 0;
    do {
        if (skip_event(&s, e) != DUST_OK) {
            return e->code;
        }
        if (p->n != 0 && frame + p->n * next_frame + (s.at - from) > r->limit) {
            break;
        }
        p->n++;
        p->len = s.at - from;
    } while (s.at < s.end && !p->omits_row);
    return DUST_OK;
}

static int put(struct parts *p, const char *text, struct err *e)
{
    return body_append(&p->body, text, strlen(text), e);
}

static int copy(struct parts *p, const struct batch *b, uint64_t from, uint64_t to, struct err *e)
{
    char block[BLOCK_SIZE];

    for (; from < to; from += BLOCK_SIZE) {
        size_t len = to - from < BLOCK_SIZE ? (size_t)(to - from) : BLOCK_SIZE;

        if (body_read(&b->body, from, block, len, e) != DUST_OK || body_append(&p->body, block, len, e) != DUST_OK) {
            return e->code;
        }
    }
    return DUST_OK;
}

/* Begins the part that has `n` events, after the transaction's first `offset`. */
static int put_head(struct parts *p, const struct batch *b, uint64_t offset, uint64_t n, struct err *e)
{
    bool has_more = offset + n < p->total;
    uint64_t number = 1 + (p->has_whole_index ? p->done_requests : offset);

    /* All fractions have the same number of digits, so that they ascend as numbers. */
    int digits = snprintf(NULL, 0, "%" PRIu64, p->total);
    char text[FIELDS_SIZE];
    int len = has_more && !p->has_whole_index
                  ? snprintf(text, sizeof text, "%" PRIu64 ".%0*" PRIu64, b->first - 1, digits, number)
                  : snprintf(text, sizeof text, "%" PRIu64, b->first);
    int rv = offset == p->done ? copy(p, b, 0, b->index_at, e) : put(p, NEXT_PART, e);

    snprintf(text + len, sizeof text - (size_t)len,
        ",\"transaction\":%" PRIu64 ",\"part\":%" PRIu64 ",\"offset\":%" PRIu64 ",\"more\":%s", b->first, number,
        offset, has_more ? "true" : "false");
    if (rv != DUST_OK || put(p, text, e) != DUST_OK || copy(p, b, b->index_end, b->events_at, e) != DUST_OK) {
        return e->code;
    }
    return p->has_whole_index && offset == 0 && has_more ? put(p, SPLIT_EVENT, e) : DUST_OK;
}

/* Writes an event with an error in place of a row that is too large, or clears omits_row if the event is no row. */
static int put_stand_in(struct parts *p, const struct batch *b, uint64_t from, struct err *e)
{
    char text[BLOCK_SIZE + 1] = "", *op, *values, *after;

    if (body_read(&b->body, from, text, p->len < BLOCK_SIZE ? (size_t)p->len : BLOCK_SIZE, e) != DUST_OK) {
        return e->code;
    }

    /* A row's event has its table, its `op` and its rowids before its values. No string has a quote without a
     * backslash, so these cannot match inside one. */
    op = strstr(text, OP);
    values = strstr(text, ",\"before\":{");
    after = strstr(text, ",\"after\":{");
    values = values != NULL && (after == NULL || values < after) ? values : after;
    p->omits_row = op != NULL && values != NULL && op < values;
    if (!p->omits_row) {
        return DUST_OK;
    }

    /* Keep what comes before the values, with UNKNOWN as the operation. */
    *values = '\0';
    op += strlen(OP);
    if (body_append(&p->body, text, (size_t)(op - text), e) != DUST_OK || put(p, "UNKNOWN", e) != DUST_OK ||
        put(p, op + strcspn(op, "\""), e) != DUST_OK) {
        return e->code;
    }
    return put(p, TOO_LARGE, e);
}

/* Copies the scanner's next `n` events, without the comma after them. */
static int put_events(struct parts *p, struct scanner *s, uint64_t n, struct err *e)
{
    const uint64_t from = s->at;

    if (p->omits_row && put_stand_in(p, s->b, from, e) != DUST_OK) {
        return e->code;
    }
    if (p->omits_row) {
        return DUST_OK;
    }
    for (uint64_t i = 0; i < n; i++) {
        if (skip_event(s, e) != DUST_OK) {
            return e->code;
        }
    }
    return copy(p, s->b, from, s->at < s->end ? s->at - 1 : s->end, e);
}

/* Builds the next request from as many of the message's remaining events as fit. */
int parts_cut(struct parts *p, const struct batch *b, const struct batch_request *r, struct err *e)
{
    struct scanner s = scanner_at(b, r, p->done_len);
    uint64_t per_part;

    body_truncate(&p->body, 0);
    if (p->total == 0 && count_events(p, b, r, e) != DUST_OK) {
        return e->code;
    }
    if (choose_events(p, b, r, e) != DUST_OK) {
        return e->code;
    }

    /* A receiver that takes only whole indexes gets all events in one part. Otherwise each event is a part. */
    per_part = p->has_whole_index ? p->n : 1;
    for (uint64_t offset = p->done; offset < p->done + p->n; offset += per_part) {
        if (put_head(p, b, offset, per_part, e) != DUST_OK || put_events(p, &s, per_part, e) != DUST_OK) {
            return e->code;
        }
    }
    return put(p, END, e);
}

bool parts_advance(struct parts *p)
{
    p->done += p->n;
    p->done_len += p->len;
    p->done_requests++;
    p->omits_row = false;
    return p->done == p->total;
}

void parts_clear(struct parts *p)
{
    body_release(&p->body);
    *p = (struct parts){.body = p->body};
}
