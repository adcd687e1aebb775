/* vfs_hooks - the callbacks through which the VFS reaches the registry of members and the per-connection state.
 *
 * The main one runs whenever SQLite opens a database. It decides whether the file is plain, is a member's, or is to
 * become a member because of its URI or the environment. */
#ifndef DUST_EXT_VFS_HOOKS_H
#define DUST_EXT_VFS_HOOKS_H

#include "vfs/file/lib.h"

/* vfs/file/lib.h gives the contract of each callback. */
extern const struct host vfs_hooks;

#endif
