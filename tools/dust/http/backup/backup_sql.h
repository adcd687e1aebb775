/* backup_sql - a database as SQL text, as a stream. It holds one row in memory at a time. */
#ifndef DUST_TOOLS_HTTP_BACKUP_SQL_H
#define DUST_TOOLS_HTTP_BACKUP_SQL_H

#include "tools/dust/http/core/reply.h"
#include "tools/dust/http/sql/session.h"

/* Dumps the version that the session's open read transaction sees. `tables` is a list of names with commas between
 * them; NULL or "" means all. Returns a SQLite result code. On success the stream owns the session.
 * After a failure, `cause` says why. SQLITE_NOTFOUND: the list has a name that is no table or view. */
int backup_sql(
    struct server *server, struct session *s, const char *tables, struct stream *out, char cause[HTTP_ERROR_MAX]);

#endif
