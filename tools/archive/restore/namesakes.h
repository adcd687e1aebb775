/* namesakes - finds the databases that have had a name at any time, so that they can be followed across their renames. */
#ifndef DUST_TOOLS_ARCHIVE_NAMESAKES_H
#define DUST_TOOLS_ARCHIVE_NAMESAKES_H

#include "tools/archive/core/catalog.h"
#include "tools/archive/core/ledger.h"

/* Reads the log from the object log->at[first] on, and opens an account in `out` for each. It passes over damage. */
int namesakes_find(
    struct archive *a, const struct numbers *log, size_t first, const char *name, struct ledger *out, struct err *e);

#endif
