/* lib - one copy of SQLite in this process, and dust's VFS in it.
 *
 * A process may hold several copies of SQLite (Debian's library, and one bundled inside a driver), and all of them may
 * load the one libdust. So nothing here goes through a global table of SQLite's functions: each copy has its own
 * struct, found by the pointer that copy passes in. Made once per copy and never freed: SQLite may call the VFS until
 * the process ends. */
#ifndef DUST_VFS_LIB_H
#define DUST_VFS_LIB_H

#include <sqlite3.h>
#include <stdbool.h>
#include <stddef.h>

struct sqlite3_api_routines;
struct database;
struct dfile;
struct err;
struct sqlite_lib;

/* What the permissions of a member's files allow this process (ext/member/permission.h). */
enum permission { PERMISSION_WRITE, PERMISSION_READ_LIVE, PERMISSION_READ_CHECKPOINT };

/* What the VFS asks of the room above it (ext/). All may be called from any thread. */
struct host {
    /* Called before `open`, which is skipped for PERMISSION_READ_CHECKPOINT. May be NULL. */
    int (*permission)(struct sqlite_lib *lib, const char *name, enum permission *out, struct err *e);
    /* The full path of a main database is being opened, with its URI parameters behind the name. If it is a member's,
     * *db is set and a reference taken; it stays NULL for any other file. */
    int (*open)(struct sqlite_lib *lib, const char *name, int flags, struct database **db, int *consistency, struct err *e);
    /* The file of the last `open` in this thread is ready. May be NULL. */
    void (*opened)(struct dfile *f);
    /* … and it is a placeholder (vfs/paths/placeholder.h). An error fails the open; DUST_NOTFOUND as that of a missing file.
     * May be NULL. */
    int (*use)(struct dfile *f, int flags, struct err *e);
    /* In a forked child: the member that a file inherited from the parent belongs to, as this process's own client of it,
     * or its host. A reference is taken. */
    int (*rejoin)(struct sqlite_lib *lib, const struct database *inherited, struct database **db, struct err *e);
    /* The reference is given back. */
    void (*close)(struct database *db);
    /* Is the path (without -journal or -wal) that of a member open in this process? */
    bool (*is_member)(const char *path, int len);
    /* Is the database at this full path a member, or would an open make it one? `uri`: its name with the URI parameters,
     * or NULL. May be NULL. */
    bool (*expects_member)(struct sqlite_lib *lib, const char *path, const char *uri);
    /* The connection of a file is known. */
    void (*connected)(struct sqlite_lib *lib, struct dfile *file, sqlite3 *conn);
    /* The dust files of a connection, linked by `next`. Under that connection's mutex. */
    struct dfile *(*files_of)(struct sqlite_lib *lib, sqlite3 *conn);
    /* For PRAGMA dust_admin: does the connection have dust's powers, and it gives them up. Under its mutex. */
    bool (*is_admin)(sqlite3 *conn);
    void (*end_admin)(sqlite3 *conn);
    /* A file is about to be closed. */
    void (*closing)(struct sqlite_lib *lib, struct dfile *file);
    /* … and it is the last one on this machine: app.db is to be complete. May be NULL. */
    void (*last_closing)(struct dfile *file);
    /* The program asks for app.db to be complete. May be NULL. */
    int (*checkpoint)(struct dfile *file, struct err *e);
    /* A file could not be opened: to be logged. */
    void (*failed)(struct sqlite_lib *lib, int rc, const struct err *e);
    /* A write or a commit fails with this SQLite code. Returns the code that SQLite is to get. May be NULL. */
    int (*write_failed)(struct dfile *file, int rc);
    /* SQLite is ending a statement of this thread with an I/O error (xGetLastError). May be NULL. */
    void (*error_reported)(void);
};

struct sqlite_lib {
    const struct sqlite3_api_routines *api;
    sqlite3_vfs *base; /* the VFS that was the default before us */
    sqlite3_vfs vfs;   /* ours */
    sqlite3_vfs *registered; /* ours as SQLite knows it: &vfs, or the object that vfs_replace_unix has taken over */
    sqlite3_vfs unix_copy;   /* what `base` points to after vfs_replace_unix */
    struct sqlite_lib *next; /* in the list of vfs/file/vfs.c */
    const struct host *host;
    unsigned number; /* of this copy, from 0 */

    /* What ext/conn/probes.h has found. */
    _Atomic bool is_probed;
    _Atomic bool can_replace_results;  /* see ext/conn/answers.h */
    _Atomic bool reports_blobs;        /* see ext/conn/early_rows.h */
    _Atomic size_t interrupt_flag_at; /* see interrupt.h */
};

/* Fill in lib->vfs, leading to lib->base. */
void vfs_init(struct sqlite_lib *lib);

/* If lib->base is SQLite's own VFS "unix", turns that very object into dust's VFS, and registers a copy as "unix".
 *
 * Connections that are already open point to the object. SQLite shares an in-memory database only among connections with
 * the same VFS pointer, and ATTACH uses the connection's VFS, so a new default object would leave them behind. Another
 * thread may be calling through the object: each field is valid before and after it changes. Any other default VFS may
 * depend on its own address, and is left alone. Call it once, after vfs_init. */
void vfs_replace_unix(struct sqlite_lib *lib);

/* Is this thread inside host.open? A connection that it opens then is dust's own. */
bool vfs_is_opening(void);

#endif
