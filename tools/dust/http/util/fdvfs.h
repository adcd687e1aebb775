/* fdvfs - a SQLite VFS for a database in a file that has a descriptor but no name, such as a spool's.
 *
 * It takes no locks and keeps no journal, so the database must have one user, who either only reads it or throws it
 * away after a failed write. The descriptor stays the caller's. Any thread. */
#ifndef DUST_TOOLS_HTTP_FDVFS_H
#define DUST_TOOLS_HTTP_FDVFS_H

#define FDVFS_URI_MAX 48

/* Writes the URI that opens the descriptor's file, and returns `uri`. */
const char *fdvfs_uri(int fd, char uri[FDVFS_URI_MAX]);

#endif
