/* feed - the threads that keep a member's change feed. */
#ifndef DUST_TOOLS_CHANGES_FEED_FEED_H
#define DUST_TOOLS_CHANGES_FEED_FEED_H

#include "ext/sql/archive_api.h"
#include "tools/dust/changes/format/cursor.h"

/* Everything that it points to must stay valid until the feed has stopped. */
struct feed_options {
    const char *path; /* of the member's first database, absolute; the member is open */
    const struct archive_api *api;
    uint64_t keep_bytes;
    void (*log)(const char *line); /* any thread */
    bool is_late;                  /* an earlier feed_start has failed, so commits may have been missed already */
};

struct feed;

/* A transaction that is committed afterwards is in the feed, or in its event for a gap. It waits briefly for the feed to
 * begin. *start gets a cursor that lies before those transactions, or all zeros if none is known. */
int feed_start(const struct feed_options *options, struct feed **out, struct feed_cursor *start, struct err *e);

/* It takes in what has been committed, unless that takes more than a second. */
void feed_stop(struct feed *f);

#endif
