/* cut - stores the directories as they were at one instant, no earlier than any commit that waits for it.
 *
 * A file is read later than its event, and may then be ahead of files whose events have not been read. A git ref would name an object
 * that is missing. So a cut goes in rounds: it reads the changed paths, and drains the queue again. If no new event *conflicts* with
 * what that round has read, the manifest shows the instant before the round, and one transaction publishes it.
 *
 * A path that changes during many rounds in a row is *busy*. Its conflicts are accepted if nothing else has changed before them. If a
 * commit is waiting and the rounds go on, so are writes to a busy file, and changes to what was created after the cut began. Those
 * files are then newer than the rest until the next cut. A file that is renamed into place, as a ref is, never is.
 *
 * If files come faster than they are stored, each round would be longer than the one before. So while rounds are slow, they have a
 * *horizon*: the last event that a waiting commit or a conflict needs. Paths that have first changed after it are left to the next cut.
 *
 * Invariant: a cut that deletes or overwrites stored content leaves out no file because of --files-max.
 *
 * Failure cases
 *   - There is no such round for 5 s: nothing is published, and the waiting commits fail. Flushes go on waiting.
 *   - Anything else fails, or a transaction's outcome is unknown: the dirty paths are read again, and compared with the store. */
#ifndef DUST_TOOLS_FILE_REPLICATION_CUT_H
#define DUST_TOOLS_FILE_REPLICATION_CUT_H

#include "tools/dust/run/files/requests.h"

#define BUSY_PATHS_MAX 64

struct cut {
    struct capture capture;
    struct requests requests;
    bool is_awaited; /* by a commit or a flush. It may be set during the cut */
    uint64_t awaited_ms;
    bool precedes_commit; /* one of those that wait is a commit */
    struct {
        uint64_t hash, until_ms;
    } busy[BUSY_PATHS_MAX];
    uint64_t accepts_new_until_ms; /* new files have recently kept a cut from ending */
    uint64_t is_slow_until_ms;     /* a round has recently taken long */
    unsigned round;
    uint64_t began_ms;
    struct timespec began;
};

/* Reads the changes, at least up to the event `needed`; with `omits_nothing`, also those of files over --files-max. The second function publishes them; with `is_forced`,
 * also if there are none. Both return sync_ok. */
bool cut_read(struct sync *s, struct cut *c, bool omits_nothing, uint64_t needed);
bool cut_publish(struct sync *s, struct cut *c, bool is_forced);

/* After a failure, which has been cleared. */
void cut_recover(struct sync *s, struct cut *c);

#endif
