/* open - what happens when a connection opens a database. The table in open.c decides. Any thread. */
#ifndef DUST_EXT_MEMBER_OPEN_H
#define DUST_EXT_MEMBER_OPEN_H

#include "ext/member/registry.h"

/* A connection that has opened the file already, without dust's VFS. */
struct plain_connection {
    bool sees_marker; /* if not, the file is not opened a second time, which could release another VFS's locks */
    /* Makes a plain database fit to start or join a cluster with these options, through that connection. */
    int (*prepare)(void *ctx, const struct start_options *o, struct err *e);
    void *ctx;
};

/* Find, start or join the member for the database `name`, a SQLite file name with its URI parameters. `flags` are the
 * SQLITE_OPEN_* flags of the connection: without READWRITE nothing is created or changed, and without CREATE a missing
 * file stays missing. `plain` is NULL when dust's VFS opens the file. *out is NULL for a plain database. Otherwise the
 * member is pinned until registry_unpin. */
int open_member(struct sqlite_lib *lib, const char *name, int flags, const struct plain_connection *plain,
    struct hosted **out, struct err *e);

/* Says whether this thread's next open is for an ATTACH on a connection that may not change the cluster. Its URI must then
 * not describe a member. */
void open_restrict_next(bool is_restricted);

#endif
