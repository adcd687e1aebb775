/* render - turns the stored pieces of events into the text that a consumer gets, without what it has not asked for. */
#ifndef DUST_TOOLS_CHANGES_FEED_RENDER_H
#define DUST_TOOLS_CHANGES_FEED_RENDER_H

#include "tools/dust/changes/feed/reader.h"
#include "tools/dust/changes/format/change_json.h"

struct stored_piece {
    uint64_t index, time_us, member;
    unsigned flags;
    const char *database;
    const uint8_t *text;
    size_t len;
    struct feed_cursor cursor; /* after its part */
};

/* Begins as zeros. */
struct renderer {
    enum feed_form form;
    char *database;       /* as in the query */
    struct buffer leaves; /* how the piece begins in which that database is renamed to another name */
    struct buffer tables; /* as in a JSON string, each with a NUL */

    bool is_open;        /* an event has begun */
    bool owes_end;       /* the consumer has had a part that said that more follows */
    bool is_wanted;      /* the present change */
    bool lacks_rows;     /* a rename brings a table into the filter, so the consumer lacks its rows */
    bool is_hidden;      /* the present text, which is for the other form */
    enum json_mark list; /* MARK_SCHEMA or MARK_ROW: the list that is open */
    bool has_items;      /* that list */
};

int renderer_init(struct renderer *r, const struct feed_query *q, struct err *e);
void renderer_free(struct renderer *r);

/* Appends to `out`. *ends_event: the text completes an event. Returns false if memory runs out. */
bool render(struct renderer *r, const struct stored_piece *p, struct buffer *out, bool *ends_event);

#endif
