/* former_content - where a machine keeps what was deleted or replaced: plain files at FORMER_CONTENT_DIR/MINUTE/their/path. If that
 * path is taken, the next content goes below MINUTE.2, and so on. tools/dust/run/former_expiry.h deletes them.
 *
 * Invariant: the directories are private, and no symbolic link among them is followed.
 *
 * Failure case: something else has the directory's name. Nothing is kept then.
 *
 * Any thread or process of dust's user. */
#ifndef DUST_TOOLS_COMMON_FORMER_CONTENT_H
#define DUST_TOOLS_COMMON_FORMER_CONTENT_H

#include <limits.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <time.h>

#include "vfs/paths/sync_names.h" /* FORMER_CONTENT_DIR */

#define FORMER_CONTENT_MINUTE "%Y-%m-%dT%H-%MZ"
#define FORMER_VERSIONS_MAX 1000U /* of one name in a minute */
#define FORMER_ENTRY_BYTES 4096   /* what a name counts for, besides its content */

/* Finds an unused path beside the first database for the former content of `name`, which is a path below the member's root, and
 * creates its directories. Returns false with errno. */
bool former_content_path(const char *first, const char *name, char out[PATH_MAX]);

/* The same in the directory `top`. Returns the open directory of `out`, or -1 with errno. That is EEXIST if this minute has
 * `n_versions` of the name already. */
int former_content_place(const char *top, const char *name, unsigned n_versions, char out[PATH_MAX]);

/* The bytes that can be added to this path's disk before it is nearly full. It is negative beyond that. */
int64_t former_content_room(const char *path);

/* The state directory has the largest size of the data for each of the last 25 hours in which the member ran, so that a restart
 * after a deletion does not lower the bound. The second function returns 0 without that record. */
void former_content_note_size(const char *first, int64_t bytes, time_t now);
int64_t former_content_largest_size(const char *first);

/* In a pause the operator may be copying the directory, so nothing in it is to move. */
bool former_content_is_paused(const char *first);

/* Creates the directories of `path` that end at `start` or later. Returns the last, open, or -1 with errno. */
int create_private_parents(char *path, size_t start);

#endif
