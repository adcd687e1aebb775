/* databases - hands a path over from the files to the databases, when SQLite opens a file that the store has.
 *
 *   file ──the barrier, and a create with the lock's token──▶ importing ──the content is committed──▶ both
 *   both ──the holder stores a tombstone──▶ database ──the barrier, and a drop──▶ absent
 *   importing ──the import fails, or there is a new holder──▶ file
 *
 * A database's *companions* are its journal, its WAL and its index, which are files of their own until the hand-over.
 *
 * Invariants
 *   - Only the holder's machine imports a stored file (creation.h), and only once that file is stored as it is.
 *   - While it is imported, the stored entries of the file and its companions do not change.
 *   - Once the database has content, those entries are void. A waiting member deletes its copies only for a
 *     tombstone, and a new holder sets them aside. So a database that was created by mistake destroys no file.
 *   - A file is written out or deleted only under the lock that a member holds while it places a database (placement_lock.h).
 *
 * Failure cases
 *   - The holder dies while it imports: the next one drops the unfinished database, and has the stored file. If the content is
 *     committed just before that drop, it equals the file, because nothing else could be committed since.
 *   - It dies before the tombstones: the next one stores them before its program starts.
 *   - It returns: its file is not the cluster's database, so it is set aside like any other.
 *   - A file follows a drop, and a waiting member still has the database: the entry is written out later (write_out.h).
 *
 * Void entries in a saved store are export.h's matter. */
#ifndef DUST_TOOLS_FILE_REPLICATION_DATABASES_H
#define DUST_TOOLS_FILE_REPLICATION_DATABASES_H

#include "tools/dust/run/files/watcher.h"

/* The imports that the holder has seen begin. All zeros: there are none. */
struct imports {
    struct import_under_way *first;
};

/* On the holder, before a path is read: is it to stay in the store as it is, because of an import? */
bool databases_freeze(struct sync *s, struct imports *imports, struct watcher *w, const char *key);

bool databases_are_importing(const struct imports *imports, const char *key);

/* Marks the paths of the imports that have ended, so that the next cut reads them. */
void databases_thaw(struct sync *s, struct imports *imports, struct watcher *w);
void databases_forget_imports(struct imports *imports);

/* A new holder calls these before and after it has written the files out. The store has no transaction. */
void databases_withdraw_imports(struct sync *s);
void databases_void_entries(struct sync *s);

/* Puts each database in its place, if a file was in its way and has gone. The store has no transaction. */
void databases_unblock(struct sync *s);

#endif
