/* compaction - the holder's work on the packs between cuts, in short steps.
 *
 *   - It moves the chunks that have gathered in the index into the open pack. That is also the migration of a store of format 1, in
 *     which all chunks are there. Afterwards it shrinks the index.
 *   - While the packs have too much garbage, it moves the chunks of the worst one into the open pack.
 *   - It drops each sealed pack that has no chunk left.
 *
 * Invariants
 *   - One transaction of the index moves a chunk, after the pack has committed it. No entry changes.
 *   - No chunk is ever put into a sealed pack. So one without chunks stays so, and its drop needs no fence.
 *
 * Failure cases
 *   - The holder dies: the next one finds the rest of the work in the index.
 *   - A step fails: it is repeated later, and the program's commits go on.
 *   - The disk has no room for a second copy of a store of format 1: the migration waits. */
#ifndef DUST_TOOLS_FILE_REPLICATION_COMPACTION_H
#define DUST_TOOLS_FILE_REPLICATION_COMPACTION_H

#include "tools/dust/run/files/context.h"

/* All zeros at first. */
struct compaction {
    bool is_moving;
    int64_t source; /* the pack that is being emptied, or 0 for the index */
    uint64_t next_try_ms;
    bool has_warned;
};

/* The store has no transaction. Returns whether there may be more to do. It leaves no failure behind. */
bool compaction_step(struct sync *s, struct compaction *c);

#endif
