/* checkpoint_status - the status for a user who may only read the database. */
#ifndef DUST_TOOLS_DUST_CHECKPOINT_STATUS_H
#define DUST_TOOLS_DUST_CHECKPOINT_STATUS_H

#include <sqlite3.h>
#include <stdbool.h>

/* Can this connection read only the member's last checkpoint, for want of write permission? */
bool is_checkpoint_only(sqlite3 *db);

/* Print the status that such a connection can tell, or complain. An exit code. */
int print_checkpoint_status(sqlite3 *db, bool json);

#endif
