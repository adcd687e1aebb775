/* interrupt - ends a connection's waits when the program calls sqlite3_interrupt(), and a read's when the program has lost its lock.
 *
 * SQLite leaves the interrupt's flag set after the last statement, and a backup that runs later must not be ended by it. So the flag
 * counts if a statement is running, or if it was set during the wait.
 *
 * Used by the connection's thread only. */
#ifndef DUST_VFS_FILE_INTERRUPT_H
#define DUST_VFS_FILE_INTERRUPT_H

#include "vfs/file/lib.h"
#include "vfs/util/wait_scope.h"

struct interrupt_scope {
    struct wait_scope scope; /* first */
    struct dfile *file;
    bool is_flag_old;
};

void interrupt_enter(struct interrupt_scope *s, struct dfile *f);
void interrupt_leave(struct interrupt_scope *s);

/* Makes the file's waits interruptible until the end of the block. wait_cancelled() then gives DUST_INTERRUPTED, or DUST_REFUSED
 * for a lost lock. */
#define INTERRUPTIBLE(f)                                                                                               \
    __attribute__((cleanup(interrupt_leave))) struct interrupt_scope interruptible;                                    \
    interrupt_enter(&interruptible, f)

/* Has the statement that the file works for been interrupted? */
bool interrupt_is_pending(const struct dfile *f);

/* The flag itself. It needs interrupt_learn, and is false until then. */
bool interrupt_flag_is_set(const struct sqlite_lib *lib, sqlite3 *conn);

/* Finds out how to read the flag in this copy of SQLite. No other thread may know `unused`, which is a new connection. */
void interrupt_learn(struct sqlite_lib *lib, sqlite3 *unused);

#endif
