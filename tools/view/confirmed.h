/* confirmed - reads at the consistency `fresh` or `linearizable`, for a view.
 *
 * A read waits for its confirmation when it takes its lock. But SQLite's connections in one process share their locks, so a
 * reader beside another would make no call. Here each connection is therefore told of another device number for the file, and
 * shares nothing. The kernel's POSIX locks would not keep those apart, so this file holds each descriptor's locks for it, on a
 * descriptor of its own.
 *
 *   a read's lock ──the member confirms a version──▶ the view shows that, or a later one ──▶ the lock is taken
 *
 * If the WAL has changed meanwhile, SQLite takes a new lock at once, which needs no second confirmation.
 *
 * Invariant: a confirmation counts for a read only if it was asked for after the read began.
 *
 * Failure cases
 *   - There is no confirmation, or the view cannot move: the lock is refused, and stderr says why.
 *   - A process closes the descriptor, dies or starts another program: its locks go within a tick, or when they are in the way.
 *
 * Any thread, without the view's mutex. */
#ifndef DUST_TOOLS_VIEW_CONFIRMED_H
#define DUST_TOOLS_VIEW_CONFIRMED_H

#include "tools/view/view.h"

struct confirmed;

/* Returns one of dust's codes. */
int confirmed_open(struct confirmed **out, const char *path, struct err *e);

/* NULL is fine. */
void confirmed_close(struct confirmed *r);

/* Takes or releases the lock in the kernel's place. Returns 0 or an errno value. */
int confirmed_lock(struct view *v, const struct caller *c, enum view_file file, const struct flock *lock);

/* The caller has been given this descriptor, so what was known under its number is over. */
void confirmed_forget(struct confirmed *r, const struct caller *c, int fd);

/* Releases the locks of descriptors that have gone. */
void confirmed_sweep(struct confirmed *r);

#endif
