/* succession - which generation of an archive is the current one, and which cluster may begin the next. See
 * succession.c. */
#ifndef DUST_TOOLS_ARCHIVE_SUCCESSION_H
#define DUST_TOOLS_ARCHIVE_SUCCESSION_H

#include "tools/dust/archive/core/generations.h"

struct succession {
    unsigned current; /* the one that a restore uses */
    unsigned rival;   /* another one whose cluster has run at the same time, or 0 */
    bool is_disputed; /* the rival is the earlier of the two, and the user has to choose */
    unsigned overrun; /* an earlier one whose last transactions arrived too late for the current one, or 0 */
};

/* `all` is not empty. It leaves the archive's generation as it is. */
int succession_resolve(struct archive *a, const struct numbers *all, struct succession *out, struct err *e);

/* Has the archive never had a snapshot, so that nothing in it could be restored, and is nobody uploading one? `all` is not empty. It
 * takes a few seconds to say yes. */
bool succession_is_void(struct archive *a, const struct numbers *all);

/* Enters the cluster's own generation, and creates that if it may. DUST_REFUSED: it may not. *is_foreign is set if that
 * is because the archive is another cluster's. */
int succession_attach(struct archive *a, const struct vid *cluster, uint64_t member, bool *is_foreign, struct err *e);

/* If a later generation exists, records that this one's archiver is being stopped. */
int succession_sign_off(struct archive *a, uint64_t member, struct err *e);

#endif
