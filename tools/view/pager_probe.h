/* pager_probe - finds out whether SQLite will make another call after the last write of a commit.
 *
 * It makes none with locking_mode=EXCLUSIVE, synchronous=OFF, and a journal_mode of MEMORY or OFF. The view could then not
 * commit before the program goes on. Up to that write, the calls are the same as with normal locking. So this reads the two
 * settings from the program's memory, where the buffer that is being written leads to them. Any thread. */
#ifndef DUST_TOOLS_VIEW_PAGER_PROBE_H
#define DUST_TOOLS_VIEW_PAGER_PROBE_H

#include "tools/view/caller.h"

enum commit_end { COMMIT_END_SEEN, COMMIT_END_HIDDEN, COMMIT_END_UNKNOWN };

/* For a caller without a journal file, that writes this page from `address`. */
enum commit_end pager_probe(const struct caller *c, uint64_t address, size_t page_size, uint64_t pgno);

#endif
