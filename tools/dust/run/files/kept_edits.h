/* kept_edits - the times in which a directory outranks the store, so that changes and deletions made without `dust run` are kept.
 *
 *   none ──a pause begins, or `dust setup` has stored the files ahead──▶ kept ──the program is about to start here──▶ none
 *
 * The state is a file in the member's data directory.
 *
 * Invariant: it counts only while this member is the store's last holder, so no program has run anywhere since.
 *
 * Failure cases
 *   - The machine loses power in a pause: its files may be incomplete, so the store wins, and what differs is set aside.
 *   - It does so during `dust setup`: the files win all the same, because they are the application's own.
 *   - The file cannot be written: edits are stored while `dust run` is running, as ever.
 *
 * `first` is the member's first database. Any thread and any process. */
#ifndef DUST_TOOLS_FILE_REPLICATION_KEPT_EDITS_H
#define DUST_TOOLS_FILE_REPLICATION_KEPT_EDITS_H

#include <stdbool.h>

struct sync;

enum edits { EDITS_IN_PAUSE, EDITS_BEFORE_SETUP };

/* Both are durable. The first returns false, with errno. */
bool kept_edits_begin(const char *first, const char *lock, enum edits kind);
void kept_edits_end(const char *first, const char *lock);

/* The states of the store and the manifest have been read. */
bool kept_edits_apply(const struct sync *s);

#endif
