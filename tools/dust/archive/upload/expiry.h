/* expiry - deletes what no kept point needs. See expiry.c. */
#ifndef DUST_TOOLS_ARCHIVE_EXPIRY_H
#define DUST_TOOLS_ARCHIVE_EXPIRY_H

#include "tools/dust/archive/core/ages.h"

/* Begins as zeros, but for the callbacks. It saves listings when nothing has changed. */
struct expiry {
    bool has_base;
    struct snapshot_id base;       /* everything before it has been deleted */
    uint64_t log_start;            /* the name of the first log object that the last run left, or 0 */
    bool has_kept_rest;            /* of a generation without its object in clusters/ */
    uint64_t generations_after_ms; /* the earlier generations are not looked at again before this time */
    bool is_stuck;                 /* the last run failed, so the next one is logged only if it deletes something */

    /* Asked between deletions. If it returns true, the rest is left for the next time. */
    bool (*must_pause)(void *ctx);
    void (*log)(void *ctx, const char *text);
    void *ctx;
};

struct expiry_limits {
    const struct ages *ages;
    const struct snapshot_list *snapshots; /* the complete ones */
    struct base base;
    uint64_t pause_ms; /* between two looks at the earlier generations */
    uint64_t keep_ms;
    bool is_keep_given;       /* by --keep */
    unsigned last_generation; /* no later one is deleted */
    unsigned rival;           /* as in struct succession */
};

/* Deletes what comes before the base, and the earlier generations that have expired. DUST_CORRUPT: a snapshot that has
 * to stay is damaged. */
int expiry_run(struct expiry *x, struct archive *a, const struct expiry_limits *limits, struct err *e);

/* Deletes a snapshot's pieces before the number `end`. */
int remove_pieces(struct archive *a, const struct snapshot_id *id, uint64_t end, struct err *e);

#endif
