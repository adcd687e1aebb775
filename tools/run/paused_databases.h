/* paused_databases - finds the databases that the operator deletes in a pause while `dust run` is stopped.
 *
 * A member fetches a missing database again as soon as it starts. So the pause keeps a list, which is compared with the disk
 * before that.
 *
 *   listed ──its file is missing at a start──▶ marked ──the member is paused again──▶ dropped
 *
 * Invariant: the list counts only in the pause in which it was made, because it is deleted before the program starts here, and when
 * another member has the lock.
 *
 * Failure cases
 *   - The list cannot be written, or the drop fails: the database comes back.
 *   - Another member has ended the pause meanwhile: this one is not paused again, and nothing is dropped.
 *
 * `first` is the member's first database. Main thread only. */
#ifndef DUST_TOOLS_RUN_PAUSED_DATABASES_H
#define DUST_TOOLS_RUN_PAUSED_DATABASES_H

/* Before the member starts. */
void paused_databases_mark_missing(const char *first);

/* Once the lock is held and paused: drops those that are marked, and lists the others. */
void paused_databases_settle(const char *first);

void paused_databases_forget(const char *first);

#endif
