/* expiry - deletes what no kept point needs. See expiry.c. */
#ifndef DUST_TOOLS_ARCHIVE_EXPIRY_H
#define DUST_TOOLS_ARCHIVE_EXPIRY_H

#include "tools/archive/archive.h"

/* Begins as zeros. It saves listings when nothing has changed. */
struct expiry {
    bool has_base;
    struct snapshot_id base; /* everything before it has been deleted */
    bool has_no_predecessors;

    /* Asked between deletions. If it returns true, the rest is left for the next time. */
    bool (*must_pause)(void *ctx);
    void *ctx;
};

/* Keeps every point from `cutoff_us` on. `snapshots` are the complete ones of the archive's generation. */
int expiry_run(
    struct expiry *x, struct archive *a, const struct snapshot_list *snapshots, uint64_t cutoff_us, struct err *e);

/* Deletes a snapshot's pieces before the number `end`. */
int remove_pieces(struct archive *a, const struct snapshot_id *id, uint64_t end, struct err *e);

#endif
