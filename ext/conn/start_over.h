/* start_over - let dust_start() and dust_join() work on a database that was deleted and created again.
 *
 * The connection's open has then started a new single-member cluster at the address of the old one
 * (ext/member/replaced.c), because the program might never call either function. If it does call one, it expects a
 * plain database, as on its first run. So that member is dropped, provided that nobody has used it. */
#ifndef DUST_EXT_CONN_START_OVER_H
#define DUST_EXT_CONN_START_OVER_H

#include <stdbool.h>

#include "ext/conn/conn.h"
#include "ext/member/registry.h"

/* Is `h` such a member, the main database of this connection, and used by no other? For a join it has to be empty too.
 */
bool start_over_possible(struct conn *c, struct hosted *h, bool join);

/* Replace *h by a member that is started or joined with these options, and move the connection to it. After a failure
 * the file is a plain database, and the connection has to be opened again. */
int start_over(struct conn *c, const struct start_options *o, struct hosted **h, struct err *e);

#endif
