/* operations - gives a program's calls on a database's file their effect on the whole cluster. The view calls these functions
 * directly, and the libraries in the program through helper.h.
 *
 * Paths are absolute, and their directories have no symbolic links. Each function returns 0, an errno value for the program, or
 * FILES_PASS if the call is an ordinary one that the kernel is to carry out. The reason for a failure goes to stderr.
 *
 * Invariants
 *   - A call succeeds only after a majority has its effect, and only while the program holds its named lock.
 *   - Content is given up last: the copy or the import comes before the drop, and a dropped database's file is set aside.
 *   - A copy that takes a database's place has every commit of it. The write lock is held from the copy to the drop.
 *
 * Failure cases
 *   - The write lock is lost after the copy, and another transaction commits: the file that is set aside replaces a plain copy.
 *     Otherwise the call fails.
 *   - A rename to a free name finds that the cluster has a database there: the call fails with EEXIST.
 *   - There is no majority, or the lock is lost: the call fails, with EIO or EPERM, before anything is changed.
 *   - The majority is lost during the call: it fails with EIO, and may take effect later, as a commit may.
 *   - A rename that takes two steps fails at the second: both names have the content, and the call fails.
 *   - The file that is put back is not a sound database: the call fails with EPERM, and nothing is changed.
 *
 * Any thread. They block. */
#ifndef DUST_TOOLS_DATABASE_FILE_OPERATIONS_H
#define DUST_TOOLS_DATABASE_FILE_OPERATIONS_H

#include "tools/dust/run/database_file/content.h"
#include "tools/dust/run/database_file/rules.h"

int files_unlink(const struct file_rules *rules, const char *path);

/* `flags` are those of renameat2. */
int files_rename(const struct file_rules *rules, const char *from, const char *to, unsigned flags);

int files_link(const struct file_rules *rules, const char *from, const char *to);
int files_truncate(const struct file_rules *rules, const char *path, int64_t size);

/* Drops an added database whose content has just been copied. `copy` is the plain file that has it, or NULL if there is none. */
int files_drop_copied(struct content *source, const char *copy);

/* ---- directories.c ---- */

int files_rmdir(const struct file_rules *rules, const char *dir);

/* For files_rename. */
int files_rename_directory(const struct file_rules *rules, const char *from, const char *to);

/* On the holder, before the program starts: finishes the renames of directories that a crash has interrupted (rename_intent.h). */
void files_finish_renames(const struct file_rules *rules);

#endif
