/* failovers - tells a failover from the other moves of a lock, by looking at its holder once a second. Pure functions.
 *
 * A holder that stops in order gives the lock up while it is still heard. So a move is a failover if
 *   - the lock has outlived the `dust run` that held it, or its member has fallen silent with the program running; or
 *   - that `dust run` has recorded a failure of the run that had the lock. Its record may arrive after the move. */
#ifndef DUST_TOOLS_ALERT_FAILOVERS_H
#define DUST_TOOLS_ALERT_FAILOVERS_H

#include "raft/net/roster.h"
#include "vfs/format/lock_table.h"

enum run_state { RUN_OTHER, RUN_ACTIVE, RUN_FAILED, RUN_STOPPED };

/* A member's `dust run` for a lock. */
struct seen_run {
    uint64_t member, token;
    enum run_state state;
    bool is_silent; /* its member is not being heard */
};

struct seen_lock {
    char name[LOCK_NAME_SIZE];
    uint64_t member, token, since_s;
    bool is_orderly; /* it is moving on request, or paused */
    unsigned n_runs;
    struct seen_run runs[ROSTER_MAX];
};

struct failover {
    uint64_t from, to;
    uint64_t token, since_s; /* of the new grant. 0: there is no failover */
    bool is_crash;           /* the program has failed, and not its machine */
};

struct followed_lock {
    char name[LOCK_NAME_SIZE];
    uint64_t member, token, seen_ms;
    bool is_orderly, has_run, is_orphan;

    struct failover move; /* one that may yet turn out to be a crash */
    uint64_t moved_token, moved_ms;

    struct failover found; /* the caller clears it */
};

/* It begins as zeros. */
struct failovers {
    struct followed_lock locks[LOCKS_MAX];
};

void failovers_note(struct failovers *f, const struct seen_lock *lock, uint64_t now_ms);

#endif
