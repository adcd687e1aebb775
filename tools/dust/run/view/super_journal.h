/* super_journal - the program's calls on the super-journal of a transaction in which views take part. attached.c has the
 * states. `path` is an address in the caller. Any thread. */
#ifndef DUST_TOOLS_VIEW_SUPER_JOURNAL_H
#define DUST_TOOLS_VIEW_SUPER_JOURNAL_H

#include "tools/dust/run/view/view_table.h"

/* Before any open. Returns whether the file is a super-journal, which is no database even if a pattern matches it. */
bool super_journal_note_open(struct view_table *list, const char *path, int flags);

/* Before any unlink. Returns its answer, or ANSWER_PASS if the file is another. */
int64_t super_journal_unlink(struct view_table *list, const struct caller *c, int dirfd, uint64_t path);

#endif
