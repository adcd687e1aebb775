/* point - a place in the archived log, and the rule by which one record leads to the next. Pure functions. */
#ifndef DUST_TOOLS_ARCHIVE_POINT_H
#define DUST_TOOLS_ARCHIVE_POINT_H

#include "vfs/format/entry.h"
#include "vfs/format/log_record.h"

struct point {
    struct log_cursor at;
    uint64_t head_index, head_time_us; /* of the transaction at.head */
    uint64_t newest_time_us;           /* of any transaction that begins before the point */
};

/* One record, decoded. It points into the object's body. */
struct step {
    struct log_record record;
    struct entry entry;
    uint64_t time_us; /* for a first chunk: its commit time or, if it has none, when it was archived */
};

/* Decodes the record at *offset of a log object's body, and moves *offset past it. DUST_CORRUPT, DUST_VERSION. */
int step_read(const uint8_t *body, size_t len, size_t *offset, uint64_t archived_us, struct step *out, struct err *e);

/* Moves the point past the record. Returns false, and leaves it, if the record does not follow it. */
bool point_advance(struct point *p, const struct step *step);

bool point_equal(const struct point *a, const struct point *b);

#endif
