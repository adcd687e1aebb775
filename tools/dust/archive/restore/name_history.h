/* name_history - finds the databases that have had a name at any time, so that they can be followed across their renames. */
#ifndef DUST_TOOLS_ARCHIVE_NAME_HISTORY_H
#define DUST_TOOLS_ARCHIVE_NAME_HISTORY_H

#include "tools/dust/archive/core/catalog.h"
#include "tools/dust/archive/core/ledger.h"
#include "tools/dust/common/selection.h"

/* Reads the log from the object c->log.at[first] on, and opens an account in `out` for each. It passes over damage.
 *
 * It also sets is_known[i] for each name that this generation has anywhere, and reads more if that is needed to tell. */
int name_history_find(struct archive *a, const struct catalog *c, size_t first, const struct selection *names,
    bool *is_known, struct ledger *out, struct err *e);

#endif
