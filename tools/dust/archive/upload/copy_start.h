/* copy_start - where a copy of all of a member's databases begins, and which ones there are. For one thread at a time. */
#ifndef DUST_TOOLS_ARCHIVE_COPY_START_H
#define DUST_TOOLS_ARCHIVE_COPY_START_H

#include "tools/dust/archive/upload/source.h"

/* As source_open_pinned. If the member has several databases, it also lists them, with the names that they had at the
 * version's index. The list begins as zeros, and is to be freed in any case. */
int copy_start_take(
    const struct archiver_options *o, sqlite3 **db, struct pinned *pinned, struct source_list *list, struct err *e);

#endif
