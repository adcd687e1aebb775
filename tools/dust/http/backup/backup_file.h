/* backup_file - the pages of a database, as a stream.
 *
 * With `wal`, the file is marked as being in WAL mode, as rqlite's backups are. Both functions return a SQLite result
 * code. On success the stream owns the session or the spool. */
#ifndef DUST_TOOLS_HTTP_BACKUP_FILE_H
#define DUST_TOOLS_HTTP_BACKUP_FILE_H

#include "tools/dust/http/core/reply.h"
#include "tools/dust/http/sql/session.h"

/* The version that the session's open read transaction sees. Returns SQLITE_EMPTY if it has no page. */
int backup_file_of_member(struct server *server, struct session *s, bool wal, struct stream *out);

/* The database that SQLite has written into the spool's file. */
int backup_file_of_copy(struct server *server, const struct spool *copy, bool wal, struct stream *out);

/* The length of a stream that one of those two has made. */
uint64_t backup_file_size(const struct stream *stream);

#endif
