/* replaced - what happens when a member's database was deleted, replaced or renamed while it was closed. Any thread. */
#ifndef DUST_EXT_MEMBER_REPLACED_H
#define DUST_EXT_MEMBER_REPLACED_H

#include <stdbool.h>

#include "ext/member/registry.h"
#include "raft/health/replaced_file.h"
#include "vfs/util/path.h"

/* For a member that this process has no connection to: is the file at its path no longer the member's database? */
bool replaced_since_close(struct hosted *h);

/* Explain in *e why the member at `path` cannot start with the file that is there, and which command helps. Returns
 * DUST_REPLACED. */
int replaced_error(const char *path, const char *reason, struct err *e);

/* The data directory of a single-member cluster that has been set aside, and what its successor inherits. */
struct predecessor {
    struct member self;
    char dir[PATH_SIZE + 16];
    char keyfile[PATH_SIZE]; /* "" if the member had stored no key */
};

/* The file at `path` is not the database of the member there. If that is a single-member cluster to which nobody has a
 * connection, rename its data directory to PATH-dust.old and make the file a plain one. DUST_REPLACED, with *e
 * untouched: it is not such a member. DUST_AGAIN: another process was first. DUST_BUSY, DUST_IO. */
int replaced_set_aside(struct sqlite_lib *lib, const char *path, struct predecessor *old, struct err *e);

/* Has a data directory of this path been set aside? */
bool replaced_has_predecessor(const char *path);

/* No successor could be started: rename the data directory back, so that the next open tries again. */
void replaced_put_back(const char *path, const struct predecessor *old);

/* Rename whatever is at `path` to PATH-replaced, together with its journal or WAL, and create an empty file. An earlier
 * PATH-replaced becomes PATH.N-replaced. */
int replaced_make_room(const char *path, struct err *e);

/* Unless pages have come, put back the file that has just been renamed. */
void replaced_undo_room(const char *path);

#endif
