/* sync - replicates the files of `dust run --lock NAME --files DIR`, on a thread of its own. README.md has the overview.
 *
 *   following ──sync_take──▶ settling ──▶ watching ──sync_finish──▶ finishing ──the last cut──▶ done
 *   settling or watching ──a failure that will not pass──▶ failed
 *   any ──sync_release──▶ following
 *
 * Invariants
 *   - The program starts only after `settling`, and its commits fail in `failed`. Without --files, `done` follows at once.
 *   - A member without --files takes part as soon as its cluster has a store for the lock (agreement.h). Until then there is no thread.
 *
 * Failure cases
 *   - A member cannot write the files out: it declines the lock, and tries again.
 *   - It cannot write some of them: it takes the lock only if no other member does.
 *   - The lock is lost before the last cut: the files that are not stored are set aside, once another member has the lock.
 *
 * The functions are for the thread of the run loop, except the last. */
#ifndef DUST_TOOLS_FILE_REPLICATION_SYNC_H
#define DUST_TOOLS_FILE_REPLICATION_SYNC_H

#include "tools/dust/run/files/settings.h"

enum sync_phase { SYNC_FOLLOWING, SYNC_SETTLING, SYNC_WATCHING, SYNC_DONE, SYNC_FAILED };

/* The settings may be NULL, and must stay valid. `first` is the member's first database, which is open now. */
void sync_start(struct sync_settings *settings, const char *first);

/* It waits for a moment at most. */
void sync_stop(void);

/* In a pause (tools/dust/run/pause/README.md). */
enum sync_mode {
    SYNC_ORDINARY,
    SYNC_SUSPENDED,  /* the directories are the operator's: once the holder has ended, nothing looks at them */
    SYNC_COLLECTING, /* the next settling stores them as they are, with their deletions */
};
void sync_set_mode(enum sync_mode mode);

/* Before a suspension ends without collecting: the store wins, even if this member was the last holder and ended in order. */
void sync_discard_edits(void);

/* What that settling has found. */
struct sync_changes {
    int64_t n_changed, n_deleted;
};
struct sync_changes sync_collected(void);

bool sync_may_take_lock(void);

/* How long to leave a free lock to the others, because this machine lacks a stored file. */
unsigned sync_reluctance_ms(void);

/* Has the start failed in a way that needs the operator? The log says why. */
bool sync_is_refused(void);

void sync_take(uint64_t token);
void sync_finish(void);
void sync_release(void);

enum sync_phase sync_phase(void);

/* Waits so long for this phase to end. Returns whether it goes on. */
bool sync_await(enum sync_phase phase, unsigned ms);

/* Has a commit or a flush been waiting for files for long? */
bool sync_delays_commits(void);

/* Is this the holder, and every change that the kernel has reported stored? Any thread. */
bool sync_has_stored_all(void);

#endif
