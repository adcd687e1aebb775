/* acl - a file's permissions as a POSIX access control list (acl(5)). A plain mode is a list of three entries.
 *
 * The entries hold effective rights: the mask is applied when a list is read, and computed when it is written. */
#ifndef DUST_VFS_ACL_H
#define DUST_VFS_ACL_H

#include <stdbool.h>
#include <sys/types.h>

#define ACL_ENTRIES_MAX 64u

/* The kernel's numbers, in the order in which it wants the entries. */
enum acl_tag {
    ACL_TAG_OWNER = 1,
    ACL_TAG_NAMED_USER = 2,
    ACL_TAG_GROUP = 4,
    ACL_TAG_NAMED_GROUP = 8,
    ACL_TAG_MASK = 16,
    ACL_TAG_OTHER = 32
};

struct acl_entry {
    enum acl_tag tag;
    unsigned rights; /* R_OK, W_OK and X_OK */
    unsigned id;     /* of a named user or group */
};

struct acl {
    unsigned n;
    struct acl_entry entries[ACL_ENTRIES_MAX + 3]; /* with room for a named owner, a named group and the mask */
};

/* Reads the permissions of the file at `path`, whose mode is `mode`. Returns false if they cannot be told. */
bool acl_read(const char *path, mode_t mode, struct acl *out);

/* The rights that a new file in this directory can have. A default list takes the place of the umask. */
mode_t acl_limit_new_file(const char *directory, mode_t mask);

/* Gives an open file the list of another as it is stored, if that has one. */
void acl_copy(const char *from, int fd);

/* Can a mode alone express the list? */
bool acl_is_mode(const struct acl *acl);

/* The mode that comes closest to the list without giving anyone more. */
mode_t acl_narrowest_mode(const struct acl *acl);

/* For a file that has another owner than the list was meant for: gives the owner's rights to `uid` too. */
void acl_name_owner(struct acl *acl, uid_t uid);

/* For a file that has another group: moves the group's rights to `gid`, and treats the file's group as everyone else.
 */
void acl_name_group(struct acl *acl, gid_t gid);

/* Sets the file's permissions if it may. Without lists in the file system, it sets acl_narrowest_mode. */
void acl_write(const char *path, const struct acl *acl);

#endif
