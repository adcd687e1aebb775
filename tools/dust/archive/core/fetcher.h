/* fetcher - downloads and checks a series of objects on several threads, and hands them out in order.
 *
 * Worker w fetches the objects w, w + n, w + 2n, … into its own slot:
 *
 *   empty ──the worker has the object, or an error──▶ full ──the reader asks for the next one──▶ empty
 *
 * Invariant: a slot belongs to its worker while it is empty, and to the reader while it is full. So memory is bounded
 * by two buffers for each worker.
 *
 * Failure cases: an object's error is handed out in its place. Stopping cancels the requests that are under way. */
#ifndef DUST_TOOLS_ARCHIVE_FETCHER_H
#define DUST_TOOLS_ARCHIVE_FETCHER_H

#include "tools/dust/archive/core/archive.h"

struct fetched {
    struct name name;
    struct err error; /* the code is DUST_OK if the rest is valid */
    struct header header;
    struct buffer body;
};

/* Called by the workers. */
typedef struct name (*name_fn)(const void *ctx, uint64_t i);

struct fetcher;

/* The workers use the target, key and generation of `a`. */
int fetcher_start(const struct archive *a, uint64_t count, name_fn name_of, const void *ctx, unsigned workers,
    struct fetcher **out, struct err *e);

/* The next object, which is valid until the next call; NULL after the last. */
const struct fetched *fetcher_next(struct fetcher *f);

void fetcher_stop(struct fetcher *f);

#endif
