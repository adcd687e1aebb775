/* permission - what this process may do with a member, going by the permissions of its files.
 *
 * Hosting a member, or committing through its host process, takes write permission on the database file, on its
 * directory (for the journal of a checkpoint) and on the data directory. A process without them gets a read-only
 * connection. It is a connection to the member if this process can use the data directory and the member is running.
 * Otherwise it is a plain SQLite connection to the database file, which shows the last checkpoint: a live reader must
 * record its snapshot in the page store, and a user who may only read must not be able to write there.
 *
 * The answer is taken when a connection is opened and holds for that connection, as the answer of open() does. */
#ifndef DUST_EXT_PERMISSION_H
#define DUST_EXT_PERMISSION_H

#include "vfs/file/lib.h"

/* For the database at this full path. PERMISSION_WRITE if it is no member's, or if that cannot be told. Any thread. */
enum permission permission_of(const char *path);

/* For a connection that reads the last checkpoint. *unmet gets the name of its consistency level if the checkpoint cannot
 * give that, and otherwise NULL. A program's connection is then refused with DUST_REFUSED, but none of dust's own. */
int permission_check_level(struct sqlite_lib *lib, const char *name, const char **unmet, struct err *e);

/* host.permission: permission_of, and permission_check_level if that applies. */
int permission_at_open(struct sqlite_lib *lib, const char *name, enum permission *out, struct err *e);

/* Sets *e to the reason why a connection with PERMISSION_READ_CHECKPOINT cannot reach the member. */
int permission_refuse(const char *path, struct err *e);

#endif
