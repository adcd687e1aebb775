/* lookup - finds the member that the SQL functions and tables of a connection refer to.
 *
 * That is the member of the connection's main database. If the main database is plain and exactly one attached database
 * is a member's, it is that one. Call these only from the thread that is using the connection. */
#ifndef DUST_EXT_LOOKUP_H
#define DUST_EXT_LOOKUP_H

#include "ext/conn/conn.h"
#include "ext/member/registry.h"

/* Returns the connection's open file of that database, or NULL if there is none. The connection owns the file. */
struct dfile *lookup_file(struct conn *c);

/* Returns the member, or NULL if there is none. In a forked child it first reconnects the inherited file to the member.
 * The registry owns the result. */
struct hosted *lookup_member(struct conn *c);

#endif
