/* backup_copy - recognises a copy that plain SQLite's backup API has made of a member's file. It blocks; any thread.
 *
 * Such a copy keeps the header marker, so it can name the very version that the member has last written. But its change
 * counter and its schema cookie begin again at 1, which would otherwise pass for a corrupt first page. */
#ifndef DUST_RAFT_HEALTH_BACKUP_COPY_H
#define DUST_RAFT_HEALTH_BACKUP_COPY_H

#include "vfs/db/database.h"

/* Is the open file, whose marker names this version, such a copy? No checkpoint may be running. */
bool backup_copy_is(struct database *db, const struct vid *version);

/* Has this header the counters of such a copy? A database that was written only once has them too. */
bool backup_copy_may_be(const uint8_t *header);

#endif
