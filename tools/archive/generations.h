/* generations - which cluster an archive belongs to.
 *
 * The first cluster to create clusters/0001 owns the archive. Another cluster gets the next generation only if its id
 * shows that `dust serve --restore-if-empty` made it from this archive (vfs/format/lineage.h). Generations share no
 * objects. */
#ifndef DUST_TOOLS_ARCHIVE_GENERATIONS_H
#define DUST_TOOLS_ARCHIVE_GENERATIONS_H

#include "tools/archive/archive.h"

/* Lists them, including a last one that has lost its object in clusters/. */
int generations_list(struct archive *a, struct numbers *out, struct err *e);

/* The same for a reader. DUST_NOTFOUND: there is no archive. */
int generations_require(struct archive *a, struct numbers *out, struct err *e);

/* Makes it the archive's generation, and checks the key. After a failure it is still chosen, but for any cluster.
 * *created_us may be NULL. */
int generation_enter(struct archive *a, unsigned number, uint64_t *created_us, struct err *e);

/* Enters the cluster's own generation, and creates that if it may. DUST_REFUSED: it may not. */
int generation_attach(struct archive *a, const struct vid *cluster, uint64_t member, struct err *e);

#endif
