/* restored - puts the databases of a restore in place, and adds them to a new member. See restored.c. All paths are full
 * ones. `work` is the work directory of the restore (tools/dust/archive/core/module.h). */
#ifndef DUST_TOOLS_DUST_RESTORED_H
#define DUST_TOOLS_DUST_RESTORED_H

#include "tools/dust/archive/core/module.h"
#include "tools/dust/cli/companion.h"
#include "vfs/format/lineage.h"

/* Deletes the databases that an interrupted `dust restore` to this path has put into its directory (placed_files.h). */
void restored_take_back(const char *path);

/* Chooses the work directory for a restore to this path, and deletes what an earlier one has left there. */
void restored_choose_work(const char *path, char work[RESTORED_PATH_SIZE]);

/* Deletes a work directory. Any thread. */
void restored_discard(const char *work);

/* The same, because the process is about to end. */
void restored_abandon(const char *work);

/* Renames a file, without replacing one. */
int restored_move(const char *from, const char *to, struct err *e);

/* Makes the stores suit the owner of the directory that `work` is in, which is the destination or its parent. */
int restored_adapt_owners(const struct restored *r, const char *work, struct err *e);

/* Puts the databases after the first, which are stores of --files, directly into `dir`. */
int restored_to_companion(const struct restored *r, const char *work, const char *dir, struct err *e);

/* Gives the first database the name `path`. */
int restored_to_file(const struct restored *r, const char *work, const char *path, struct err *e);

/* Puts all of them below `dir`, which is created if it is missing. With `for_member`, restored_import can follow once the
 * first one is a member. It writes out the files of their stores too, and *files_status gets the exit code of that. */
int restored_to_directory(
    const struct restored *r, const char *work, const char *dir, bool for_member, int *files_status, struct err *e);

/* For a member that is about to begin a cluster with the first database `path`: its contents go to the new file `to`,
 * and the other databases wait for restored_import. */
int restored_to_member(const struct restored *r, const char *work, const char *path, const char *to, struct err *e);

/* Returns false if the file has no origin. This process must not have it open. */
bool restored_read_origin(const char *path, uint8_t bytes[ORIGIN_SIZE]);

/* Is the file one that a restore has just put in place? */
bool restored_is_database(const char *path);

/* Has databases that are in place already wait for restored_import. `name` is that of the first database `path`, which is
 * created as a directory member's if it is missing. */
int restored_list_found(const struct restored *r, const char *path, const char *name, struct err *e);

/* Creates a directory member's first database, so that its new cluster continues this one, also in the archive. */
int restored_begin_from(const char *path, const struct vid *cluster, struct err *e);

/* Do databases wait because of restored_list_found? And to undo that. */
bool restored_were_found(const char *path);
int restored_forget_found(const char *path, struct err *e);

/* Before a member is opened: deletes waiting databases if the first one was never put in place. */
void restored_drop_if_stale(const char *path);

/* Adds the databases that wait, if there are any, to the open member with this first database. After a failure it can
 * be called again. */
int restored_import(const char *path, say_fn say, struct err *e);

/* The same, and it says why it fails. Call it also without an archive, because an interrupted start may be repeated with other
 * flags. */
bool restored_complete(const char *path, say_fn say);

/* The first database of a restored directory has become a member: add the others. An exit code. */
int restore_add_databases(const char *first);

#endif
