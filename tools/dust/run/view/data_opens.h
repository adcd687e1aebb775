/* data_opens - decides which opens make a database of a plain or missing file below the directory of `dust run --data`.
 * ext/member/open.c decides the same for the extension. Any thread. */
#ifndef DUST_TOOLS_VIEW_DATA_OPENS_H
#define DUST_TOOLS_VIEW_DATA_OPENS_H

#include "tools/dust/run/database_file/sqlite_opens.h"
#include "tools/dust/run/view/view_table.h"

/* `address` is that of the caller's path. `path` is the resolved one, and no member's. */
bool data_opens_make_database(
    const struct caller *c, uint64_t address, int flags, enum opener opener, const char *path);

/* Answers an open for which names_is_journal_of_plain_file holds. If the file can be a database after all, this stops the
 * program, and the file becomes one when the program's next run opens it. */
int64_t data_opens_refuse_journal(struct view_table *list, const struct caller *c, const char *journal, int flags);

/* Has the log say that this program uses the view. */
void data_opens_note_view(const struct caller *c);

#endif
