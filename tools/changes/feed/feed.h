/* feed - the threads that keep a member's change feed. */
#ifndef DUST_TOOLS_CHANGES_FEED_FEED_H
#define DUST_TOOLS_CHANGES_FEED_FEED_H

#include "ext/sql/archive_api.h"

/* Everything that it points to must stay valid until the feed has stopped. */
struct feed_options {
    const char *path; /* of the member's first database, absolute; the member is open */
    const struct archive_api *api;
    uint64_t keep_bytes;
    void (*log)(const char *line); /* any thread */
};

struct feed;

/* It waits briefly for the feed to begin, so that a transaction that is committed afterwards is in it. */
int feed_start(const struct feed_options *options, struct feed **out, struct err *e);

/* It takes in what has been committed, unless that takes more than a second. */
void feed_stop(struct feed *f);

#endif
