/* enroll - makes a member of the plain database that a connection already has open.
 *
 * dust's VFS does this when a database is opened with `bind` in its URI, or matches DUST_DB. The connection that loads
 * dust has opened its database before that, and so has a connection that names another VFS. */
#ifndef DUST_EXT_ENROLL_H
#define DUST_EXT_ENROLL_H

#include "ext/conn/conn.h"
#include "ext/member/registry.h"

/* If the URI or the environment asks for it, starts or joins a cluster with the connection's main database, which is
 * not a member yet, and sets *out. The caller then adopts the connection. *out stays NULL if nothing asks for it, if
 * the connection is read-only, or if dust opened the connection itself. */
int enroll_if_asked(struct conn *c, const char *path, struct hosted **out, struct err *e);

#endif
