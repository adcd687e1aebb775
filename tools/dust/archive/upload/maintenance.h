/* maintenance - what an archiver does now and then besides uploading: it keeps the retention on record, watches the other
 * generations, and has what is old deleted. For the snapshotter's thread. */
#ifndef DUST_TOOLS_ARCHIVE_MAINTENANCE_H
#define DUST_TOOLS_ARCHIVE_MAINTENANCE_H

#include "tools/dust/archive/core/ages.h"
#include "tools/dust/archive/core/succession.h"
#include "tools/dust/archive/upload/destination.h"
#include "tools/dust/archive/upload/expiry.h"

/* For one generation. Set the first three fields, and leave the rest zero. */
struct maintenance {
    struct destination *d;
    struct archive *archive;
    uint64_t member;

    struct ages ages;
    struct expiry expiry;
    struct succession succession;
    uint64_t keep_ms;
    uint64_t expire_after_ms; /* deleting has failed, and is not tried again before this time */
    bool has_applied_flag;    /* the record has had the value of --keep */
    bool owes_sign_of_life;
    bool has_told_doubt;
    unsigned told_rival;
};

/* Reads the retention and the generations. `snapshots` are the complete ones. DUST_NOTFOUND: the generation is gone. */
int maintenance_review(struct maintenance *u, const struct snapshot_list *snapshots, struct err *e);

/* Deletes what has expired. It reports a target that refuses to delete by itself, since that must not stop snapshots.
 * DUST_CORRUPT: nothing is deleted, because the snapshot that would be the oldest is damaged. */
int maintenance_expire(struct maintenance *u, const struct snapshot_list *snapshots, bool is_urgent, struct err *e);

/* These depend on the retention, and so on a review. */
uint64_t maintenance_snapshot_every_ms(const struct maintenance *u);

/* The time between reviews, while the database is written to or not. */
uint64_t maintenance_pause_ms(const struct maintenance *u, bool is_busy);

#endif
