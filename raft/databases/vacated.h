/* vacated - the ids of the databases that have left their names, by a drop or a rename, since `dust run` last listed the databases
 * (tools/dust/run/pause/left_databases.h). Any file at such a name may be the program's own, so it is no sign of a restore.
 *
 *   absent ──vacated_begin──▶ kept ──vacated_note──▶ longer ──vacated_clear, once a newer list is durable──▶ empty
 *
 * Invariant: while the record is kept, an id is in it, durably, before the database's files leave their name.
 *
 * Failure cases
 *   - The disk is full: the record is deleted, and the list then proves nothing.
 *   - The power fails during a note: the files have not moved yet, and the next note begins after the torn one.
 *   - A note comes while the list is being made: the record is not cleared.
 *
 * `first` is the member's first database. The functions block. Any process, and any thread but the event loop's. */
#ifndef DUST_RAFT_DATABASES_VACATED_H
#define DUST_RAFT_DATABASES_VACATED_H

#include <stdbool.h>
#include <stdint.h>

#include "vfs/util/err.h"

/* For the member, after the drop or the rename is in its catalog. It does nothing unless the record is kept. */
int vacated_note(const char *first, uint64_t id, struct err *e);

bool vacated_is_kept(const char *first);
bool vacated_has(const char *first, uint64_t id);

/* Call this before listing the databases. It creates the record, and returns its length, or -1. */
int64_t vacated_begin(const char *first);

/* Empties the record if it still has this length. */
void vacated_clear(const char *first, int64_t length);

#endif
