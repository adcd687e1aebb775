/* single_call - a LINK_CALL to the host process on a connection of its own, for a caller that has no open file. */
#ifndef DUST_VFS_IPC_SINGLE_CALL_H
#define DUST_VFS_IPC_SINGLE_CALL_H

#include "vfs/db/database.h"
#include "vfs/ipc/link.h"

/* `db` is attached to a host process. `rows` gets each LINK_ROWS, and returns false if memory runs out. With `repeat`, the
 * call goes to the next host process if this one ends. DUST_EXISTS: this process has become the host. DUST_BUSY: the
 * host process does not answer. DUST_UNKNOWN: it has ended. Otherwise the result is the call's. Any thread. */
int single_call(struct database *db, const void *body, size_t n, bool repeat,
    bool (*rows)(void *ctx, const struct link_msg *m), void *ctx, struct err *e);

#endif
