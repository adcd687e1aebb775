/* before_leave - sees to it that a member's plain files will have what the cluster has. */
#ifndef DUST_TOOLS_DUST_BEFORE_LEAVE_H
#define DUST_TOOLS_DUST_BEFORE_LEAVE_H

#include <sqlite3.h>

#include "tools/dust/cli/command.h"

/* `db` is the member's first database. It fails only for the last member, because otherwise the cluster keeps the data. Returns an
 * exit code. */
int before_leave(const struct request *r, sqlite3 *db);

#endif
