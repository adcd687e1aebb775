/* lockers - holds the program's locks on a view's database and WAL index, for each of its descriptors.
 *
 * SQLite's connections in one process share their locks, so a read beside another would make no call, and nothing could keep it from
 * old data. Each connection is therefore told of another device number for the file, and shares nothing. The kernel's POSIX locks would
 * not keep such connections apart. So their locks are those of an open file description, of which this process has a descriptor too.
 *
 *   given ──▶ the process *owns* the description, and its library may take a reader's lock there without a trap (status_page.h)
 *   inherited ──a lock──▶ the child gets a description that only this process has, so it cannot release its parent's locks
 *   either ──the process closes the descriptor, dies or starts another program──▶ the locks are released
 *
 * Invariant: the locks of a descriptor that has gone are released before they refuse another process a lock.
 *
 * Failure cases
 *   - No call tells of the end, as after a kill: that is noticed within a tick, or when another process asks for a lock.
 *   - A child that was forked keeps the description open: its locks are released all the same.
 *   - This process has no descriptor left: the program's open fails.
 *
 * Any thread. The view's mutex may be held. Results are 0 or an errno value. */
#ifndef DUST_TOOLS_VIEW_LOCKERS_H
#define DUST_TOOLS_VIEW_LOCKERS_H

#include <pthread.h>
#include <stdatomic.h>

#include "tools/dust/run/view/view.h"

struct lockers {
    pthread_mutex_t mutex;
    struct locker *first; /* those of one process follow each other */
    const int *files;     /* the view's own descriptors, by enum view_file */
    uint64_t swept_ms;
    atomic_bool had_process_lock; /* a connection has used unix-excl */
};

void lockers_init(struct lockers *all, const int *files);
void lockers_deinit(struct lockers *all);

/* The caller has been given a copy of `own` as `fd`. This takes `own` over. */
void lockers_add(struct lockers *all, const struct caller *c, int fd, int own, enum view_file file);

/* The following are about the descriptor in the caller's first argument. */

/* It is being closed or replaced. */
void lockers_forget(struct lockers *all, const struct caller *c);

bool lockers_is_owner(struct lockers *all, const struct caller *c);
bool lockers_has_locked(struct lockers *all, const struct caller *c);

/* What to add to its device number. SQLite looks at that before its first lock. Afterwards it is the true one, because some VFSs compare
 * it with the path's. With unix-excl, a new connection has to share the lock of its process. */
uint64_t lockers_device_offset(struct lockers *all, const struct caller *c);

/* In the kernel's place: F_SETLK, and F_GETLK. */
int lockers_set(struct lockers *all, const struct caller *c, enum view_file file, struct flock lock);
int lockers_test(struct lockers *all, const struct caller *c, enum view_file file, struct flock *lock);

/* Releases the locks of processes that have ended. It skips that of `c`, unless that is NULL. */
void lockers_sweep(struct lockers *all, const struct caller *c);

#endif
