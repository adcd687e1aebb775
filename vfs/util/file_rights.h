/* file_rights - all that decides who may use a file or a directory: its owner, group, mode and access control lists.
 *
 * Invariant: while rights are set, and afterwards, nobody but the file's owner has more than the old or the new rights give him.
 *
 *   The process may not set the group      The file's group and the others get only what both had (acl_narrow_group).
 *   The file cannot have the list          It gets the mode that gives nobody more (acl_narrowest_mode).
 *   The process may not set the owner      The file stays the process's own. Only root tries.
 *
 * No set-user-ID or set-group-ID file is made. No function opens a file for reading or writing, so the process keeps its POSIX locks. Any thread. */
#ifndef DUST_VFS_FILE_RIGHTS_H
#define DUST_VFS_FILE_RIGHTS_H

#include <sys/stat.h>

#include "vfs/util/acl.h"

struct file_rights {
    uid_t uid;
    gid_t gid;
    mode_t mode;              /* only its type and its special bits count */
    struct acl access;        /* in the stored form; it has the three entries of the mode at least */
    struct acl for_new_files; /* likewise, or without entries */
};

/* `st` is the status of `path`, which is no symbolic link, unless it is that of a descriptor in /proc. */
void file_rights_read(const char *path, const struct stat *st, struct file_rights *out);

/* Has the file these rights in full? Its owner counts only under root. */
bool file_rights_are_set(const char *path, const struct stat *st, const struct file_rights *rights);

/* Sets the rights, or narrower ones. It writes nothing that is so already. `fd` may have O_PATH. Returns false with errno. */
bool file_rights_set(int fd, const struct file_rights *rights);

/* Makes the rights fit for a file that keeps the group `gid`. */
void file_rights_adapt_to_group(struct file_rights *rights, gid_t gid);

/* Adds those of S_IRWXU that are in `mode`. */
void file_rights_allow_owner(struct file_rights *rights, mode_t mode);

/* Gives `to` the rights of `from`, and its owner also those of `for_owner`. Only `from` may be a link, and a file with a second name stays
 * as it is. It preserves errno, and after a failure `to` has the rights that it had, or narrower ones. */
void file_rights_copy(const char *from, const char *to, mode_t for_owner);

#endif
