/* last_stop - the version that each added database's file had when the member last stopped in an orderly way.
 *
 * A backup can be put back together with its data directory, whose checksums then fit it. Only a record outside that directory
 * tells it from a file that a crash has left behind the log.
 *
 * Invariant: a version is recorded only once the file has it durably. So the record needs no flush, and an old one stays true.
 *
 * Failure cases
 *   - The record is missing, cut short or garbled: it names no version that the log has, and so has no effect.
 *   - A database's file is behind at the stop: it keeps its earlier entry.
 *
 * The functions block. Any thread but the event loop's. */
#ifndef DUST_RAFT_DATABASES_LAST_STOP_H
#define DUST_RAFT_DATABASES_LAST_STOP_H

#include <stdbool.h>
#include <stdint.h>

#include "vfs/format/vid.h"

struct node;

void last_stop_save(struct node *n);

/* `first` is the path of the member's first database. All zeros if there is no entry. */
struct vid last_stop_version(const char *first, uint64_t id);

/* For a member that is not running: was it alone, and did its last start end with every commit in its databases' files? */
bool last_stop_has_spent_log(const char *first);

#endif
