/* leftover - taking over the data directory that an interrupted start, join or bootstrap has left. Any thread.
 *
 * A directory is a leftover if it holds nothing that anybody can miss:
 *   - it has no `member` file, and either no log or no database; or
 *   - it has the file `abandoned` (raft/identity/bootstrap_file.h).
 * A directory that has lost its `member` file in another way is never touched.
 *
 * Only the process with the host lock clears a leftover. It restores the database first and removes `abandoned` last,
 * so a crash at any point leaves a leftover again. */
#ifndef DUST_EXT_MEMBER_LEFTOVER_H
#define DUST_EXT_MEMBER_LEFTOVER_H

#include <stdbool.h>

#include "vfs/db/database.h"

/* Is the data directory of this database a leftover? Without the host lock, another process may be at work in it. */
bool leftover_is(const char *path);

/* With the host lock, before the database is opened: empty the directory but for the files `host` and `bootstrap`. An
 * abandoned founder's database becomes a plain one again, and the copy of an abandoned joiner is emptied. DUST_EXISTS:
 * it is no leftover. */
int leftover_clear(struct database *db, struct err *e);

/* Truncate the open database, durably. */
int leftover_empty_database(struct database *db, struct err *e);

#endif
