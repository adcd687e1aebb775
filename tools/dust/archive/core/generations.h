/* generations - the parts of an archive, one for each cluster that has written to it. They share no objects. */
#ifndef DUST_TOOLS_ARCHIVE_GENERATIONS_H
#define DUST_TOOLS_ARCHIVE_GENERATIONS_H

#include "tools/dust/archive/core/log_tail.h"

/* Lists them, including those that have lost their object in clusters/. `out` is empty before. */
int generations_list(struct archive *a, struct numbers *out, struct err *e);

/* The same for a reader. DUST_NOTFOUND: there is no archive. */
int generations_require(struct archive *a, struct numbers *out, struct err *e);

/* What its object in clusters/ says. */
struct generation generation_described_by(unsigned number, const struct header *h);

/* The reverse. */
struct header generation_description(const struct generation *g, uint64_t member);

/* Like generation_enter, for one that has lost that object. An early one of its others gives the cluster, the key, and a
 * time by which it had begun. */
int generation_identify(struct archive *a, unsigned number, struct err *e);

/* Makes it the archive's generation, and checks the key. After a failure it is still chosen, but for any cluster. */
int generation_enter(struct archive *a, unsigned number, struct err *e);

/* Finds the end of another generation's log. If that is damaged, the tail does not exist. */
int generation_tail(struct archive *a, unsigned number, struct log_tail *tail, struct err *e);

/* Has the cluster committed a transaction by this point? Its first version has the cluster's own id. */
static inline bool log_tail_has_transactions(const struct log_tail *tail)
{
    return tail->exists && !vid_equal(&tail->header.to.at.head, &tail->header.cluster);
}

#endif
