/* unseen_commit - a COMMIT or a RELEASE fails, and the statement hook has not seen it, because the program has taken the hook.
 *
 * Without the hook there can be no stand-in (lost_transaction.h). After a rollback, a program that commits again when the database is
 * locked would be told by its driver that it has succeeded. So the commit fails with a plain SQLITE_BUSY, after which SQLite keeps the
 * transaction open. Every further commit of it fails too, until the program rolls back.
 *
 * Where SQLite cannot repeat the commit, as with several files, it fails with an I/O error. Plain SQLite rolls back after one too.
 *
 * Under the mutex of the connection. */
#ifndef DUST_EXT_CONN_UNSEEN_COMMIT_H
#define DUST_EXT_CONN_UNSEEN_COMMIT_H

#include "vfs/file/file.h"

/* The host callback `write_failed` of the VFS. */
int unseen_commit_write_failed(struct dfile *f, int rc);

#endif
