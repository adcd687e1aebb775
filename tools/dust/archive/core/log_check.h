/* log_check - finds a missing or truncated log object with few requests. See log_check.c. */
#ifndef DUST_TOOLS_ARCHIVE_LOG_CHECK_H
#define DUST_TOOLS_ARCHIVE_LOG_CHECK_H

#include "tools/dust/archive/core/archive.h"

/* Does the log lead from the snapshot at `index` to its last object, and does that reach the index `end`? If not, the
 * result is one for which is_damage holds. Adds the number of objects that it has listed to *n_listed. It also reads the
 * object after the name *turn, or a random one for UINT64_MAX, and moves *turn past it if it is sound. */
int log_check(struct archive *a, uint64_t index, uint64_t end, uint64_t *turn, uint64_t *n_listed, struct err *e);

#endif
