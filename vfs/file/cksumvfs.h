/* cksumvfs - keeps databases that use SQLite's checksum VFS (https://www.sqlite.org/cksumvfs.html) out of a cluster.
 *
 * That VFS stores a checksum in the last 8 bytes of each page. dust's header marker would break the checksum of page 1,
 * and the VFS, if it is below dust, changes pages as a checkpoint writes them. Databases that reserve bytes for any
 * other purpose are accepted. */
#ifndef DUST_VFS_FILE_CKSUMVFS_H
#define DUST_VFS_FILE_CKSUMVFS_H

#include "vfs/file/file.h"

/* Before a plain file becomes a member: DUST_REFUSED if it has such checksums. Only reads. */
int cksumvfs_check_file(sqlite3_file *file, const char *path, struct err *e);

/* The same check for the main database of a connection. */
int cksumvfs_check_connection(struct sqlite_lib *lib, sqlite3 *db, struct err *e);

/* At the commit point: DUST_REFUSED if the transaction turns such checksums on. */
int cksumvfs_check_commit(struct dfile *f, const uint8_t *parent_header, const uint8_t *header, struct err *e);

#endif
