/* subcommands - those that back up, restore and recover, which main() calls. Each returns an exit code. */
#ifndef DUST_TOOLS_BACKUP_SUBCOMMANDS_H
#define DUST_TOOLS_BACKUP_SUBCOMMANDS_H

#include <sqlite3.h>

#include "tools/dust/cli/command.h"

int run_backup(struct request *r);
int run_restore(struct request *r);
int run_history(struct request *r);
int run_verify(struct request *r);
int run_recover(struct request *r);

/* Copies the database of this connection to a new file. `what` is for the progress line. */
int copy_to(sqlite3 *db, const char *what, const char *dest, bool say);

/* `dust recover --in-place`, once dust is registered. */
int recover_in_place(const struct request *r);

#endif
