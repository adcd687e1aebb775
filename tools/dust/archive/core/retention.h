/* retention - the object in which a generation records how far back it can be restored. Writing it again also shows
 * that the generation's cluster is alive (succession.c). */
#ifndef DUST_TOOLS_ARCHIVE_RETENTION_H
#define DUST_TOOLS_ARCHIVE_RETENTION_H

#include "tools/dust/archive/core/archive.h"

/* Zeros if the object is missing, as after version 0.2.0, or damaged. */
struct retention {
    uint64_t keep_ms, written_us;
    bool is_stopping; /* it was written by an archiver that was being stopped */
};

/* These read the object of any generation, and write that of the archive's own. */
int retention_get(struct archive *a, unsigned generation, struct retention *out, struct err *e);
int retention_put(struct archive *a, uint64_t member, uint64_t keep_ms, bool is_stopping, struct err *e);

/* For a generation without the object: the default, unless its snapshots show that it was kept for longer. */
uint64_t retention_infer(const struct snapshot_list *snapshots);

#endif
