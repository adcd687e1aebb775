/* applock - SQLite's locks on app.db, as a checkpoint holds them (https://www.sqlite.org/lockingv3.html).
 *
 * The VFS underneath takes record locks of the process. The program gives them up without knowing it when it closes any
 * descriptor of the file, as of a copy that it makes of it; a plain reader would then find a journal that nobody is at work
 * on, and put the old pages back while the new ones are being written. These belong to one descriptor (F_OFD_SETLK), and
 * stand until that is closed. For everybody else, in this process too, they are the same locks. */
#ifndef DUST_VFS_APPLOCK_H
#define DUST_VFS_APPLOCK_H

#include <sqlite3.h>
#include <stdbool.h>

struct applock {
    int fd;    /* -1: not open */
    int level; /* SQLITE_LOCK_… */
};

/* Have it for the file of that name. It stays open, for closing it would give up what others in this process have locked. False:
 * the locks are to be those of `base`, which is not SQLite's own for files, or there are no such locks here. */
bool applock_open(struct applock *l, const sqlite3_vfs *base, const char *path);

/* Nothing is locked any more. The file itself stays open for the next one of that name. Harmless when called again. */
void applock_close(struct applock *l);

/* Closes the descriptors that applock_close has kept, wherever their files are by now. One whose file anybody has a lock on
 * stays until the next call. */
void applock_close_spares(void);

/* In a forked child: a lock is the parent's as long as nobody else has the descriptor. Each one, and what others have left. */
void applock_forked(struct applock *l);
void applock_forked_all(void);

/* As the methods of a file, with a SQLite code. */
int applock_raise(struct applock *l, int level);
int applock_lower(struct applock *l, int level);
int applock_reserved(const struct applock *l, int *reserved); /* by somebody else */

/* Does a plain SQLite connection have a lock on the file? False if that cannot be told. */
bool applock_has_plain_reader(const struct applock *l);

/* Announce that this process has connections to the file as a member's (vfs/db/users.h); and ask whether any other
 * descriptor does. */
void applock_set_used(const struct applock *l, bool used);
bool applock_is_used(const struct applock *l);

#endif
