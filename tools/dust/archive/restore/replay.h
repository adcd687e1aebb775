/* replay - builds the databases of a member from a snapshot and the log that they share. See replay.c. */
#ifndef DUST_TOOLS_ARCHIVE_REPLAY_H
#define DUST_TOOLS_ARCHIVE_REPLAY_H

#include "tools/dust/archive/core/ledger.h"
#include "tools/dust/archive/core/module.h"
#include "tools/dust/archive/core/pieces.h"
#include "tools/dust/archive/util/new_file.h"

/* Set the first four fields, and leave the rest zero. */
struct replay {
    struct archive *archive;
    const struct restore_request *request;
    const struct manifest *snapshot;
    const uint64_t *only_id; /* the request's, or what replay_find_renamed has found. It may be NULL */

    struct ledger ledger;
    bool is_snapshot_damaged; /* that is why a function has failed */

    char spool_path[PATH_MAX];
    struct new_file spool;
    uint64_t spool_bytes, applied_bytes; /* its size now, and when it was last applied */
    struct buffer chunk;
};

/* Creates the request's work directory. The replay is to be freed in any case. */
int replay_begin(struct replay *p, struct err *e);

/* Takes the next record after the snapshot's point. */
int replay_step(struct replay *p, const struct step *step, struct err *e);

/* After the last record: has the database that was asked for by name been renamed on the way? Then it has been passed over,
 * and takes another replay with its id. */
bool replay_find_renamed(const struct replay *p, uint64_t *id);

/* Completes the files, as struct restore_request describes. DUST_REFUSED: the database that was asked for does not
 * exist at this point. */
int replay_finish(struct replay *p, struct restored *out, struct err *e);

/* Deletes the files too, unless they are complete. */
void replay_free(struct replay *p, bool is_complete);

#endif
