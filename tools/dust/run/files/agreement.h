/* agreement - decides whether this member may take the lock, as far as the files go.
 *
 * Each member records its settings in the store. Those of the last holder are in force. A member with others may take the lock only
 * once a majority has them, so that a forgotten flag loses nothing, and a rolling restart changes them.
 *
 * A directory that the store does not have yet is *seeded* from one machine. The lock must not choose that, because an empty machine
 * can win it. So each member first offers a digest of its files, or none if it has nothing that the store lacks. If the digests are
 * equal, a member that has one may take the lock. Otherwise all wait until `dust files use` chooses one.
 *
 * The last holder has what the program saw last. So it *prevails* if it has files in a new directory, or if an exclusion is removed:
 * its digest then equals no other, and it chooses itself. A new disk does not prevail.
 *
 * Failure cases
 *   - A voter is down, or runs the program with other settings: the rest wait for its offer, and say so.
 *   - The member that is to seed is lost: the rest wait for it, and name it and `dust files use`.
 *   - A member runs no program: it is not waited for after a while.
 *   - A member with files joins a cluster that has never had any: the directories are seeded again, and the holder gives way. */
#ifndef DUST_TOOLS_FILE_REPLICATION_AGREEMENT_H
#define DUST_TOOLS_FILE_REPLICATION_AGREEMENT_H

#include "tools/dust/common/sync_status.h"
#include "tools/dust/run/files/context.h"

struct agreement {
    int64_t epoch;             /* of this member's row; 0: it has to be written */
    bool has_digest, prevails; /* in that row */
    bool omits_content;        /* from that digest, of files that may be deferred (deferral.h) */
    uint64_t heard_ms;         /* when an offer was last expected from a member with a program */
    char reason[ERR_TEXT_MAX]; /* for a wait */
};

/* Writes this member's row, if that is due. The store has no transaction. */
void agreement_register(struct sync *s, struct agreement *a);

enum sync_wait agreement_judge(struct sync *s, struct agreement *a);

/* Within the holder's first version: its settings are in force from now on. */
void agreement_enact(struct sync *s);

bool agreement_is_in_force(const struct sync *s);

/* Do this member's settings replicate a path that those in force do not? */
bool agreement_adds_files(const struct sync *s);

#endif
