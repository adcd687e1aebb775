/* placeholder - the name of a member's file until its first use.
 *
 * Many programs create their tables only if the database file is missing. So the file of a member that `dust run` begins
 * without data is app.db-dust/placeholder, and there is no app.db. It is the same file before and after, so descriptors and
 * locks last. ext/member/first_use.h says what counts as a use.
 *
 *   no file ──placeholder_create──▶ placeholder ──placeholder_use──▶ app.db
 *
 * Invariants
 *   - While the placeholder exists, it is the member's file, whatever is at app.db.
 *   - A running member's file never goes back. So whoever looks at the placeholder first and at app.db second finds it.
 *   - The file is written only under a hold, with its journal beside its present name. It is renamed only under a hold, and
 *     only without a journal. A hold is an flock() on the data directory.
 *
 * Failure cases
 *   - A process dies during a checkpoint: the journal stays beside the placeholder, and the next host process plays it back.
 *   - The power fails during the rename: the file has one of its names, or both. The next use completes it.
 *   - The program has made an empty app.db: the member's file takes its place, owner and mode.
 *   - Anything else is at app.db: a use fails and changes nothing. The member goes on with the placeholder.
 *   - A process is stopped under a hold: the others give up after 10 s, with DUST_BUSY.
 *
 * Nothing here opens the file for reading or writing once it exists, so the process keeps its POSIX locks. `path` is always
 * that of app.db. Any thread and any process. */
#ifndef DUST_VFS_UTIL_PLACEHOLDER_H
#define DUST_VFS_UTIL_PLACEHOLDER_H

#include <stdbool.h>
#include <sys/stat.h>

#include "vfs/paths/data_dir.h"
#include "vfs/util/err.h"

bool placeholder_exists(const char *path);

/* The present name of the member's file, which is also written to `out`. Without a hold, it may be out of date at once. */
const char *placeholder_name(const char *path, char out[DATA_PATH_SIZE]);

/* Brings a result of placeholder_name up to date, in place. Returns whether it has changed. SQLite's VFS keeps a pointer to
 * the name that it has opened, and logs a warning at the close if that leads to the file no more. */
bool placeholder_follow(char *name);

/* stat() of the member's file, under either name. */
int placeholder_stat(const char *path, struct stat *st);

/* The file whose owner and mode the member's file is to have: itself, or an empty one whose place it will take. */
const char *placeholder_model(const char *path, char out[DATA_PATH_SIZE]);

/* While it lasts, `name` is the file's name. A thread has one at a time. */
struct placeholder_hold {
    int dir_fd; /* -1 if the file has its real name, which needs no lock */
    char name[DATA_PATH_SIZE];
};

/* DUST_BUSY, DUST_IO. After a failure there is nothing to release. */
int placeholder_hold(const char *path, struct placeholder_hold *out, struct err *e);
void placeholder_release(struct placeholder_hold *hold);

/* Creates an empty one, with the host lock. Under root it gets the owner of app.db's directory. */
int placeholder_create(const char *path, struct err *e);

/* Makes app.db the placeholder. Only with the host lock, before the member starts, and with no journal. */
int placeholder_take_back(const char *path, struct err *e);

/* Gives the file its real name, unless it has that. DUST_REFUSED: another file is there. DUST_BUSY: a checkpoint has neither
 * finished nor been undone. DUST_IO. placeholder_try_use does not wait for that checkpoint to be undone. */
int placeholder_use(const char *path, struct err *e);
int placeholder_try_use(const char *path, struct err *e);

#endif
