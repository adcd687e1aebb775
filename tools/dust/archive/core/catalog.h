/* catalog - what a reader finds in one generation, without what is being deleted. */
#ifndef DUST_TOOLS_ARCHIVE_CATALOG_H
#define DUST_TOOLS_ARCHIVE_CATALOG_H

#include "tools/dust/archive/core/archive.h"

struct catalog {
    struct numbers log; /* the names of the log objects */
    struct snapshot_list snapshots;
    bool has_expired;                      /* the log does not begin with its start any more */
    uint64_t oldest;                       /* the index of the oldest snapshot that is kept, if it has */
    struct header latest;                  /* valid if there is no latest_error */
    uint64_t reach;                        /* the objects outside the log show that it has come this far */
    struct err latest_error, oldest_error; /* the code is DUST_OK if the object is sound */
};

/* It fails only if the target does. The catalog is to be freed in any case. */
int catalog_read(struct archive *a, struct catalog *c, struct err *e);
void catalog_free(struct catalog *c);

/* The index of the oldest snapshot that is kept now, or 0. Objects before it may have expired since they were listed.
 */
uint64_t catalog_oldest_now(struct archive *a);

/* Did its cluster end before it had archived a snapshot or a transaction? */
bool catalog_is_unused(const struct catalog *c);

/* Checks that nothing is missing after `end`, where the last log object ends. DUST_CORRUPT. */
int catalog_check_end(const struct archive *a, const struct catalog *c, const struct point *end, struct err *e);

/* Says that the log object after this index is missing. Returns DUST_CORRUPT. */
int missing_log_after(const struct archive *a, uint64_t index, uint64_t until, struct err *e);

#endif
