/* point - a place in the archived log, and the rule by which one record leads to the next. Pure functions. */
#ifndef DUST_TOOLS_ARCHIVE_POINT_H
#define DUST_TOOLS_ARCHIVE_POINT_H

#include "raft/identity/database_name.h"
#include "raft/storage/envelope.h"
#include "vfs/format/entry.h"
#include "vfs/format/shared_record.h"

#define STEP_TEXT_SIZE (2 * DATABASE_NAME_MAX + 32)

struct point {
    struct log_cursor at;
    uint64_t head_index, head_time_us; /* of the transaction at.head; in a shared log, of the last record */
    uint64_t newest_time_us;           /* of any transaction that begins before the point */
};

/* One record, decoded. It points into the object's body. */
struct step {
    struct log_record record; /* its bytes are the chunk. A shared record counts as a transaction of its own */
    enum envelope_kind kind;  /* ENVELOPE_NONE: an entry of Raft's own */
    uint64_t database;
    struct entry entry; /* unless it is a chunk, it has only an SQL text that says what happens, which may be empty */
    uint64_t time_us;   /* for a first chunk: its commit time or, if it has none, when it was archived */
    bool is_dated;      /* that time gives it its place among the transactions */

    bool is_shared;
    struct shared_record shared;
    const char *name,
        *first_name; /* of its database and of the first one, checked; the length is 0 if it is not known */
    size_t name_len, first_name_len;
    struct renaming
        renaming; /* only for ENVELOPE_RENAME. A directory's has no `name`, and its `database` means nothing */
    char text[STEP_TEXT_SIZE];
};

/* May the database with this id have this name? */
bool step_name_is_valid(uint64_t database, const char *name, size_t len);

/* Can the record be about the database that has this name just before it? */
bool step_may_concern(const struct step *step, const char *name);

/* Decodes the record at *offset of a log object's body, and moves *offset past it. DUST_CORRUPT, DUST_VERSION. */
int step_read(const uint8_t *body, size_t len, size_t *offset, uint64_t archived_us, struct step *out, struct err *e);

/* Moves the point past the record. Returns false, and leaves it, if the record does not follow it. */
bool point_advance(struct point *p, const struct step *step);

/* Do two points at one index belong to the same history, as far as they tell? */
bool point_agrees(const struct point *a, const struct point *b);

bool point_equal(const struct point *a, const struct point *b);

#endif
