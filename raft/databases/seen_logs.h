/* seen_logs - keeps on disk how far each other member has stored its log (identity/starts.h). So a directory that is put back while all
 * members are stopped is still recognised. The file also has each member's release (membership/versions.h).
 *
 * Only members under `dust run --data` keep the logs' positions, because only there can a member that is refused join again by itself.
 *
 * Invariant: every index in the file was committed and stored by that member. So an old file stays true, and it needs no flush.
 *
 * Failure cases
 *   - The file is missing, torn or cannot be written: it says nothing.
 *   - The power fails: the file may be as old as the kernel's last write-back. */
#ifndef DUST_RAFT_DATABASES_SEEN_LOGS_H
#define DUST_RAFT_DATABASES_SEEN_LOGS_H

struct node;

/* Allocates the state. NULL: out of memory. */
struct seen_logs *seen_logs_new(void);

/* After starts_load, and before the event loop runs. */
void seen_logs_load(struct node *n);

/* Has a worker write the file, once a second if it has changed, and at once for a new release. Event loop thread only. */
void seen_logs_tick(struct node *n);

/* Writes the file durably. It blocks. Any thread but the event loop's. */
void seen_logs_save(struct node *n);

#endif
