/* reader - reads a member's feed, from any process that may write to the member. One thread at a time.
 *
 * A reader holds no lock and no snapshot between calls, so a slow one delays nobody. It holds one batch in memory. */
#ifndef DUST_TOOLS_CHANGES_FEED_READER_H
#define DUST_TOOLS_CHANGES_FEED_READER_H

#include <stdbool.h>
#include <stddef.h>

#include "tools/dust/changes/format/cursor.h"

enum feed_form {
    FORM_OWN,    /* the events of docs/changes.md */
    FORM_RQLITE, /* for each transaction that changes rows, the elements of rqlite's "events" array, with their commas */
};

/* It is copied. */
struct feed_query {
    const char *path; /* of the member's first database */
    enum feed_form form;
    const char *database;      /* its name; "" for the first one, whatever its name is; NULL: all of them */
    const char *const *tables; /* none: all of them. As in SQL, the case of ASCII letters does not matter */
    size_t n_tables;
    const struct feed_cursor *after; /* NULL: the end of the feed. The index 0: the oldest event that is kept */
};

/* An event comes in one piece, unless it has a value of hundreds of kilobytes. In FORM_RQLITE a transaction is one event,
 * of any number of pieces. */
struct feed_piece {
    const char *text; /* valid until the next call; it has no line feed, and may be empty */
    size_t len;
    bool is_first, is_last;    /* of its event */
    bool is_merged;            /* its event is the sum of several transactions */
    bool is_gap;               /* or only says that they are missing; every filter lets that through */
    struct feed_cursor cursor; /* after its event */
    const char *database;      /* its name; "" for the first one */
    uint64_t time_us;          /* of the commit; 0: not known */
};

struct feed_reader;

/* DUST_NOTFOUND: no feed runs on this member. DUST_AGAIN: it is starting. Otherwise as feed_reader_next, so a cursor that
 * is too old is refused here already. */
int feed_reader_open(const struct feed_query *q, struct feed_reader **out, struct err *e);

/* Likewise, but where the member was when the running feed was started, instead of at the query's cursor. */
int feed_reader_open_at_start(const struct feed_query *q, struct feed_reader **out, struct err *e);
void feed_reader_close(struct feed_reader *r);

/* Gives the next piece. It does not wait, and skips only a bounded number of events in one call.
 *
 * DUST_AGAIN     there is none yet, also because this member is behind the cursor; `e` is not set
 * DUST_STALE     the cursor is too old for this member. feed_reader_open with the index 0 gives what is left
 * DUST_MISUSE    the cursor is from another cluster or history
 * DUST_NOTFOUND  the feed has stopped, and all of it has been read
 * DUST_NOLEADER  the feed cannot go on for now, and all of it has been read; another member may have more */
int feed_reader_next(struct feed_reader *r, struct feed_piece *out, struct err *e);

/* After DUST_AGAIN: does the feed hold events that the reader has not looked at yet? */
bool feed_reader_has_more(const struct feed_reader *r);

/* After DUST_AGAIN or DUST_NOLEADER: waits until there may be more, or for at most `ms`. */
void feed_reader_wait(struct feed_reader *r, unsigned ms);

/* After the last event that was given completely or left out by the filter. */
struct feed_cursor feed_reader_cursor(const struct feed_reader *r);

/* Was the cluster begun on restored or recovered data? */
bool feed_reader_is_restored(const struct feed_reader *r);

/* After DUST_AGAIN: the reader has had everything up to this index of the log. */
uint64_t feed_reader_index(const struct feed_reader *r);

#endif
