/* checker - checks that a restore to the end of the archive would work, and mends what it can. See checker.c. */
#ifndef DUST_TOOLS_ARCHIVE_CHECKER_H
#define DUST_TOOLS_ARCHIVE_CHECKER_H

#include "tools/dust/archive/upload/maintenance.h"

enum damage { DAMAGE_NONE, DAMAGE_SNAPSHOT, DAMAGE_LOG };

/* For one generation, and for the snapshotter's thread. Set the first three fields, and leave the rest zero. */
struct checker {
    struct destination *d;
    struct archive *archive;
    const struct maintenance *maintenance;

    struct snapshot_id checked; /* the newest snapshot at the last check; zeros: there was none */
    uint32_t tally;             /* of its pieces, if they were sound. An older version's snapshot records none */
    enum damage damage;         /* that the last check has found */
    size_t piece_turn;          /* the next piece to read; 0: not chosen yet */
    uint64_t log_turn;          /* as for log_check */
    bool lacks_credentials;
    uint64_t n_listed;                  /* objects, in the last check */
    uint64_t next_ms, next_snapshot_ms; /* no check, and no snapshot as a remedy, is due before these times */
    struct snapshot_id oldest;          /* at the last check of the history */
    uint64_t next_history_ms;
};

/* Checks if that is due, and records the result in the destination. `tail` was known before `newest` was listed, which
 * is NULL if there is no snapshot. It fails only if the target does. */
int checker_run(struct checker *k, const struct header *tail, const struct snapshot_id *newest, struct err *e);

/* After a check that has found nothing: reports how far back the archive reaches, if that is due. `all` are the complete snapshots. */
void checker_check_history(struct checker *k, const struct snapshot_list *all);

/* Would a new snapshot mend the damage? */
bool checker_wants_snapshot(const struct checker *k, const struct header *tail);

/* The time until checker_run is to be called again. It is at most maintenance_pause_ms. */
uint64_t checker_pause_ms(const struct checker *k, bool is_busy);

/* Checks that the key file still has the key of each target. It makes no request. For the supervisor's thread. */
void checker_check_key_file(struct archiver *a);

#endif
