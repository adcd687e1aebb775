/* open - decide what a database path is when a connection opens it: a plain file, an existing member, or a new one. Any
 * thread. */
#ifndef DUST_EXT_MEMBER_OPEN_H
#define DUST_EXT_MEMBER_OPEN_H

#include "ext/member/registry.h"

/* Find, start or join the member for the database `name`, a SQLite file name with its URI parameters. `flags` are the
 * SQLITE_OPEN_* flags of the connection: without READWRITE nothing is created or changed, and without CREATE a missing
 * file stays missing. *out is NULL for a plain database. Otherwise the member is pinned until registry_unpin. */
int open_member(struct sqlite_lib *lib, const char *name, int flags, struct hosted **out, struct err *e);

#endif
