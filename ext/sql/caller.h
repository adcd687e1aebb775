/* caller - tells a call in the program's own statement from one in stored SQL.
 *
 * The schema is replicated, so whoever may write on one member could otherwise have any other member's programs create
 * files or change the cluster. */
#ifndef DUST_EXT_SQL_CALLER_H
#define DUST_EXT_SQL_CALLER_H

#include "ext/conn/conn.h"

/* Call it from within the SQL function `name`, before that does anything. Returns DUST_OK if the function only gives
 * information, or if this call can only come from the text of a statement that the program is running. */
int caller_check(struct conn *c, const char *name, struct err *e);

#endif
