/* generations - which cluster an archive belongs to.
 *
 * The first cluster to create clusters/0001 owns the archive. Another cluster gets the next generation only if its id
 * shows that `dust serve --restore-if-empty` made it from this archive (vfs/format/lineage.h). Generations share no
 * objects.
 *
 * The old cluster may not be dead after all. It then goes on in its own generation, and a restore notices that. */
#ifndef DUST_TOOLS_ARCHIVE_GENERATIONS_H
#define DUST_TOOLS_ARCHIVE_GENERATIONS_H

#include "tools/archive/tip.h"

/* Lists them, including a last one that has lost its object in clusters/. */
int generations_list(struct archive *a, struct numbers *out, struct err *e);

/* The same for a reader. DUST_NOTFOUND: there is no archive. */
int generations_require(struct archive *a, struct numbers *out, struct err *e);

/* Makes it the archive's generation, and checks the key. After a failure it is still chosen, but for any cluster. */
int generation_enter(struct archive *a, unsigned number, struct err *e);

/* Finds the end of another generation's log. If that is damaged, the tip does not exist. */
int generation_tip(struct archive *a, unsigned number, struct tip *tip, struct err *e);

/* Has the log that ends here more than its start? */
static inline bool tip_has_transactions(const struct tip *tip)
{
    return tip->exists && !vid_none(&tip->header.from.at.head);
}

/* Enters the cluster's own generation, and creates that if it may. DUST_REFUSED: it may not. */
int generation_attach(struct archive *a, const struct vid *cluster, uint64_t member, struct err *e);

#endif
