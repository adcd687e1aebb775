/* path_calls - answers the program's opens.
 *
 * Invariant: a process that dust may inspect opens a database only after a decision here, or in the preloaded library. No decision
 * depends on that library.
 *
 * SQLite's opens (tools/dust/run/database_file/sqlite_opens.h) get the view's private files. One that gives the file a new content goes to
 * tools/dust/run/database_file/overwrite.h. Any other open of a member's file gets a descriptor for reading only (readers.h), as does a process
 * that may not write to it. SQLite's opens in a process that has loaded dust itself are left to the kernel.
 *
 * While the member's file is a placeholder (vfs/paths/placeholder.h), its path is the program's own until SQLite opens it.
 *
 * A commit to a plain file needs an open like SQLite's. So if the caller cannot be inspected, such an open fails
 * (fail_closed.h), and its other calls are left to the kernel. Any thread. */
#ifndef DUST_TOOLS_VIEW_PATH_CALLS_H
#define DUST_TOOLS_VIEW_PATH_CALLS_H

#include "tools/dust/run/view/caller.h"
#include "tools/dust/run/view/view_table.h"

/* The arguments of openat2. */
struct open_call {
    int dirfd;
    uint64_t path;
    int flags;
    mode_t mode;
    uint64_t resolve;
};

/* Returns an answer. */
int64_t path_call_open(struct view_table *list, const struct caller *c, struct open_call call);

/* A reader has turned out to be SQLite: puts the view in the place of its descriptor. Returns an answer. */
int64_t path_open_view_at(struct view_table *list, const struct caller *c, const char *path, int fd);

/* ---- for name_calls.c ---- */

/* A cheap test, before the path is resolved: may it be one of a database's files? */
bool path_has_known_name(struct view_table *list, const char *path);

/* As caller_resolve. Returns 0, or the answer to the call if the path cannot be resolved. */
int64_t path_resolve_for(struct view_table *list, const struct caller *c, int dirfd, char path[PATH_MAX]);

/* The program is about to write this file (tools/dust/common/local_files.h). */
void path_note_if_local(const struct view_table *list, const char *path);

/* Answers an unlink of a file that may be a database's journal, WAL or index. It cuts the suffix off the path. */
int64_t path_unlink_part(struct view_table *list, const struct caller *c, char *path);

/* The same for the journal of the caller's transaction, if the database or its directory has just lost its name. SQLite would
 * report a missing journal as the failure of a commit that has succeeded. `path` is as the caller gave it. */
int64_t path_unlink_own_journal(struct view_table *list, const struct caller *c, char *path);

#endif
