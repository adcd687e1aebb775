/* source - a connection to the member that is being archived. For one thread at a time. */
#ifndef DUST_TOOLS_ARCHIVE_SOURCE_H
#define DUST_TOOLS_ARCHIVE_SOURCE_H

#include "tools/archive/core/module.h"

/* It reads what the member has, and never waits for a leader. */
int source_open(const struct archiver_options *o, sqlite3 **db, struct err *e);

/* Opens a connection that holds a read snapshot until it is closed. */
int source_open_pinned(const struct archiver_options *o, sqlite3 **db, struct pinned *pinned, struct err *e);

/* Does the member know a leader? Then its cluster has a majority. */
bool source_has_leader(const struct archiver_options *o);

#endif
