/* copier - uploads the pages of a snapshot. See copier.c. For the snapshotter's thread. */
#ifndef DUST_TOOLS_ARCHIVE_COPIER_H
#define DUST_TOOLS_ARCHIVE_COPIER_H

#include "tools/dust/archive/format/manifest.h"
#include "tools/dust/archive/upload/destination.h"
#include "tools/dust/archive/upload/source.h"

/* For one snapshot. Set the first five fields and the manifest's header, and leave the rest zero. The caller frees the
 * manifest. */
struct copier {
    struct destination *d;
    struct archive *archive;
    struct snapshot_id id;
    uint64_t begun_ms;
    bool doubts_pieces; /* of the previous snapshot */

    struct manifest manifest;
    uint64_t pieces; /* that it has begun to upload */
    bool has_uploaded;
    uint64_t failing_ms; /* since when the target fails; 0: it does not */
};

/* Takes the result of a step. If the target has failed and the snapshot is worth waiting for, it reports the failure, pauses,
 * and returns true. */
bool copier_tries_again(struct copier *c, int rv, const struct err *e);

/* Uploads the read snapshot of this connection, and adds it to the manifest. */
int copier_add_pinned(struct copier *c, sqlite3 *db, const struct pinned *pinned, const char *name, struct err *e);

/* Adds the databases that copy_start_take has listed, as they are at `start` or later, and sets the manifest's first point. It uploads
 * those that differ from the snapshot `previous`, which may be NULL. */
int copier_add_all(struct copier *c, const struct node_version *start, const struct source_list *list,
    const struct snapshot_id *previous, struct err *e);

#endif
