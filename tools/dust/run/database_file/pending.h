/* pending - the files that a program is writing by other means than SQLite, and that will become a database's content.
 *
 * Each has a note in the directory `writes` of the member's data directory, which exists only meanwhile. What is written over a
 * database goes to a staging file beside the note. A file under a new name is written in place. The writer's descriptor holds
 * a lock, which ends with its last copy, however the process ends. That is how a shell's redirection is seen to be complete.
 *
 *   none ──open for writing──▶ held ──the last close──▶ ready ──it is settled──▶ none
 *   ready ──an open for the next piece──▶ held;  ready ──it stays incomplete──▶ partial ──the same──▶ held
 *
 * A staging file usually has a watcher (staging.h), which listens on a socket beside the note. Only that settles it. All
 * other files are settled by settle.h.
 *
 * Invariant: the lock is taken before the note is written, so a file that is still empty is never taken for a complete one.
 *
 * The libraries in the program have this file too. `first` is the member's first database. Any thread and any process. */
#ifndef DUST_TOOLS_DATABASE_FILE_PENDING_H
#define DUST_TOOLS_DATABASE_FILE_PENDING_H

#include <fcntl.h>
#include <stdbool.h>
#include <stdint.h>

#include "vfs/paths/data_dir.h"

/* These follow the note's name. */
#define PENDING_STAGED ".db"
#define PENDING_PARTIAL ".partial"
#define PENDING_SOCKET ".db.socket"

#define PENDING_NAME_SIZE (PATH_SIZE + 64)

struct pending {
    uint64_t token;    /* of the writer's named lock, or 0 */
    uint32_t counter;  /* the change counter of the version that the file may replace */
    pid_t run, writer; /* as `run` and `caller` in rules.h */
    char path[PATH_SIZE];
};

/* What a watcher is told. */
enum pending_event {
    PENDING_POLL,    /* another file is about to be used */
    PENDING_USE,     /* the database is about to be opened */
    PENDING_OPEN,    /* the staging file has been opened with `flags` */
    PENDING_CLOSE,   /* a descriptor of it has been closed, by a call that can report a failure */
    PENDING_RELEASE, /* the database is about to be renamed or deleted, or to have a file renamed over it */
    PENDING_EXIT,    /* the program is ending */
    PENDING_FLUSH,   /* a descriptor of it is about to be closed, by a call that can report a failure */
};

struct pending_message {
    enum pending_event event;
    int flags;
    pid_t caller;
    int slot; /* for PENDING_OPEN: the result of pending_hold */
};

#define PENDING_UNWATCHED (-1)

/* Is this open for giving the file a new content? */
static inline bool pending_is_due(int flags)
{
    return (flags & (O_PATH | O_DIRECTORY)) == 0 && ((flags & O_ACCMODE) == O_WRONLY || (flags & O_TRUNC) != 0 ||
                                                        (flags & (O_CREAT | O_EXCL)) == (O_CREAT | O_EXCL));
}

/* The path of the note for this file, followed by `suffix`. Returns `out`. */
const char *pending_name(const char *first, const char *path, const char *suffix, char out[PENDING_NAME_SIZE]);

/* Creates the directory if need be. Whoever has settled the last note removes it, unless it is locked with flock(). */
bool pending_make_directory(const char *first);

/* Locks a writer's descriptor, and returns the number of its lock among those of the file; or -1, with errno. */
int pending_hold(int fd);

/* Creates or replaces the note. This and the next return false with errno. */
bool pending_write(const char *first, const struct pending *p);

/* Locks the descriptor, and writes the note unless there is one. */
bool pending_begin(const char *first, const struct pending *p, int fd);

bool pending_read(const char *note, struct pending *out);

/* Does a writer still have this file open? This opens and closes it. */
bool pending_is_held(const char *file);

/* Does the writer with this lock? */
bool pending_is_held_by(int fd, int slot);

/* Calls `visit` for each note, until it returns true. */
bool pending_visit(const char *first, bool (*visit)(void *ctx, const struct pending *p), void *ctx);

/* Has this file a note? */
bool pending_has_note(const char *first, const char *path);

/* Is there work for settle.h before the file at `path`, which may be NULL, is used? */
bool pending_needs_settling(const char *first, const char *path);

/* ---- watcher_socket.c ---- */

/* Returns the socket for the watcher of this staging file, or -1. */
int pending_listen(const char *staged);

bool pending_is_watched(const char *staged);

/* Waits for the watcher's answer: 0, an errno value, or PENDING_UNWATCHED if there is no watcher or it has ended meanwhile. */
int pending_tell(const char *staged, struct pending_message message);

/* What a message is about: the files at or below `path`, or else those that the program of `run` has written. */
struct pending_scope {
    const char *path;
    pid_t run;
};

bool pending_is_in_scope(const struct pending *p, struct pending_scope scope);

/* Tells the watchers in the scope, and lets the others settle a file that is ready. Returns 0 or an errno value. */
int pending_tell_all(const char *first, struct pending_scope scope, struct pending_message message);

/* If this is set, only root's notes count (tools/dust/run/as_root.h). */
#define OWN_NOTES_VARIABLE "LIBDUST_RUN_AS_ROOT"

#endif
