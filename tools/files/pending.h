/* pending - the files that a program is writing by other means than SQLite, and that will become a database's content.
 *
 * Each has a note in the directory `writes` of the member's data directory, which exists only meanwhile. What is written over a
 * database goes to a staging file beside the note. A file under a new name is written in place. The writer's descriptor holds
 * a lock, which ends with its last copy, however the process ends. That is how a shell's redirection is seen to be complete.
 *
 *   none ──open for writing──▶ held ──the last close──▶ ready ──overwrite.h settles it──▶ none
 *
 * Invariant: the lock is taken before the note is written, so a file that is still empty is never taken for a complete one.
 *
 * The libraries in the program have this file too. `first` is the member's first database. Any thread and any process. */
#ifndef DUST_TOOLS_FILES_PENDING_H
#define DUST_TOOLS_FILES_PENDING_H

#include <fcntl.h>
#include <stdbool.h>
#include <stdint.h>

#include "vfs/util/data_dir.h"

#define PENDING_STAGED ".db" /* after the note's name */
#define PENDING_NAME_SIZE (PATH_SIZE + 64)

struct pending {
    uint64_t token;   /* of the writer's named lock, or 0 */
    uint32_t counter; /* the database's change counter at the open */
    char path[PATH_SIZE];
};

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

/* Locks the descriptor, and writes the note. False, with errno. */
bool pending_begin(const char *first, const struct pending *p, int fd);

bool pending_read(const char *note, struct pending *out);

/* Does a writer still have this file open? This opens and closes it. */
bool pending_is_held(const char *file);

/* Calls `visit` for each note, until it returns true. */
bool pending_visit(const char *first, bool (*visit)(void *ctx, const struct pending *p), void *ctx);

/* Has this file a note? */
bool pending_has_note(const char *first, const char *path);

/* Is a new content for a database ready? It has to be settled before that database is used. */
bool pending_has_replacement(const char *first);

#endif
