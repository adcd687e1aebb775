/* events - writes the changes of a transaction to the store, and removes the oldest. */
#ifndef DUST_TOOLS_CHANGES_FEED_EVENTS_H
#define DUST_TOOLS_CHANGES_FEED_EVENTS_H

#include <stdatomic.h>

#include "tools/dust/changes/feed/store.h"
#include "tools/dust/changes/format/change_json.h"

/* What all pieces of a transaction have in common. */
struct event_head {
    uint64_t index;
    uint32_t version;
    uint64_t time_us, member;
    bool is_merged;
    uint64_t since; /* a merged one stands for the transactions after this index */
    bool is_gap;    /* a merged one that has only an error */
};

/* Begins as zeros but for the first four fields. */
struct events {
    struct feed_store *store;
    struct feed_progress *progress;
    const atomic_bool *is_stopping; /* a large transaction is then given up, with DUST_INTERRUPTED */
    uint64_t keep_bytes;

    struct event_head head;
    const char *database;
    bool is_first_database;
    uint32_t piece, part, part_start; /* the last is the first piece of the present part */
    size_t part_size;                 /* of the pieces that the present part has in the store */
    uint64_t total_max;               /* the most that this transaction may raise progress->total to */
    bool is_error;                    /* the text is an error */
    struct json_writer writer;
};

void events_begin(struct events *v, const struct event_head *head);

/* The changes that follow are of this database. The name must stay valid until the next call, or events_end. */
int events_choose_database(struct events *v, const char *name, bool is_first, struct err *e);

struct change_sink events_sink(struct events *v);

/* The take_storage_fn that goes with that sink. */
int events_take_storage(void *user, const struct storage_change *change, struct err *e);

/* Says that the changes of the present database cannot be decoded, or not all of them. */
int events_add_error(struct events *v, const char *text, struct err *e);

static inline bool events_are_empty(const struct events *v)
{
    return v->piece == 0 && v->writer.text.len == 0;
}

int events_end(struct events *v, struct err *e);

/* Removes the transactions that have `keep_bytes` of newer ones, and those that were stored before `stored_us`. One
 * transaction counts as half of that at most, or it would remove those just before it while consumers still need them. */
int events_trim(struct events *v, uint64_t stored_us, struct err *e);

#endif
