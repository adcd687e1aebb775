/* adopt - switches a connection that is already open from SQLite's own VFS to dust.
 *
 * This is needed when the connection opened its main database before dust was loaded, or before dust_start() or
 * dust_join() made the database a member. Call these only from the thread that is using the connection. */
#ifndef DUST_EXT_ADOPT_H
#define DUST_EXT_ADOPT_H

#include "ext/conn/conn.h"
#include "ext/member/registry.h"

/* Makes the connection's main database, which belongs to the member `h`, go through dust. Does nothing if it already
 * does. Returns DUST_MISUSE if the connection has no main file, is read-only, has an open transaction or a running
 * statement, or has URI parameters that options_check_uri rejects. Also fails with the errors of file_adopt. */
int adopt_connection(struct conn *c, struct hosted *h, struct err *e);

/* Makes the connection's main database at `path` a member: it joins a cluster, or starts one. Then adopts
 * the connection, which keeps *out pinned. */
int adopt_new_member(
    struct conn *c, const char *path, const struct start_options *o, bool joins, struct hosted **out, struct err *e);

/* If the connection's main database is a member's and was opened without dust, starts that member (or connects to its
 * host process) and adopts the connection. The same if the URI or the environment asks for the database to become
 * a member (enroll.h). Does nothing for any other connection. */
int adopt_if_member(struct conn *c, struct err *e);

#endif
