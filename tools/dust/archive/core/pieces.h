/* pieces - reads a snapshot: which databases it has, and their pages. */
#ifndef DUST_TOOLS_ARCHIVE_PIECES_H
#define DUST_TOOLS_ARCHIVE_PIECES_H

#include "tools/dust/archive/core/archive.h"
#include "tools/dust/archive/format/manifest.h"

/* Reads the object that completes a snapshot, in place of what *out had. It is to be freed in any case. */
int snapshot_get(struct archive *a, const struct snapshot_id *id, struct manifest *out, struct err *e);

/* Gets each piece in order, with its place in the database. `pages` is NULL if the piece is damaged or missing, and *e
 * then says how. An error that it returns ends the reading. */
typedef int (*piece_fn)(void *ctx, uint64_t offset, const struct buffer *pages, struct err *e);

int pieces_read(struct archive *a, const struct copy *copy, piece_fn take, void *ctx, struct err *e);

#endif
