/* acl - a file's permissions as a POSIX access control list (acl(5)). A plain mode is a list of three entries.
 *
 * A list has one of two forms. A *stored* list is as the kernel has it, with its mask. An *effective* list has no mask, and its entries
 * hold the rights that the mask leaves. Functions take either form unless they name one. */
#ifndef DUST_VFS_ACL_H
#define DUST_VFS_ACL_H

#include <stdbool.h>
#include <sys/types.h>

#define ACL_ENTRIES_MAX 64u
#define ACL_NO_ID 0xffffffffu

/* The kernel's numbers, in the order in which it wants the entries. */
enum acl_tag {
    ACL_TAG_OWNER = 1,
    ACL_TAG_NAMED_USER = 2,
    ACL_TAG_GROUP = 4,
    ACL_TAG_NAMED_GROUP = 8,
    ACL_TAG_MASK = 16,
    ACL_TAG_OTHER = 32
};

enum acl_kind {
    ACL_OF_ACCESS,
    ACL_FOR_NEW_FILES /* a directory's default list */
};

struct acl_entry {
    enum acl_tag tag;
    unsigned rights; /* R_OK, W_OK and X_OK */
    unsigned id;     /* of a named user or group; otherwise ACL_NO_ID */
};

struct acl {
    unsigned n;
    struct acl_entry entries[ACL_ENTRIES_MAX + 3]; /* with room for a named owner, a named group and the mask */
};

void acl_from_mode(mode_t mode, struct acl *out);

/* Reads a stored list of the file at `path`, whose mode is `mode`. A missing default list has no entries. A list that is too long, or
 * cannot be read, counts as one that admits only the owner. */
void acl_load(const char *path, enum acl_kind kind, mode_t mode, struct acl *out);

/* Writes a stored list. A default list without entries is removed. Returns false with errno. */
bool acl_store(const char *path, enum acl_kind kind, const struct acl *acl);

/* Reads the effective list of the file at `path`, whose mode is `mode`. */
void acl_read(const char *path, mode_t mode, struct acl *out);

/* Sets the file's permissions. If the file cannot have the list, it gets acl_narrowest_mode, and its special bits are cleared if it can have
 * no list at all. Returns false with errno. */
bool acl_write(const char *path, const struct acl *acl);

/* Turn a list into the effective form, and into the stored one. */
void acl_apply_mask(struct acl *acl);
void acl_add_mask(struct acl *acl);

/* The rights that a new file in this directory can have. A default list takes the place of the umask. */
mode_t acl_limit_new_file(const char *directory, mode_t mask);

/* Does the file have a list that says more than its mode? */
bool acl_exists(const char *path);

/* Is it certain that the open file has none? That takes no lookup of a path. */
bool acl_is_absent(int fd);

/* Can a mode alone express the list? */
bool acl_is_mode(const struct acl *acl);

bool acl_is_equal(const struct acl *a, const struct acl *b);

/* The mode that comes closest to the list without giving anyone more. */
mode_t acl_narrowest_mode(const struct acl *acl);

/* For a file that has another group than the list was meant for. Nobody gets more, whichever of the two groups he is in. */
void acl_narrow_group(struct acl *acl);

/* Has it the entries of an effective list, in their order? It may be of any origin. */
bool acl_is_effective(const struct acl *acl);

/* Leaves in `acl` what `other` allows too. Both are effective lists for the same group. A result that is too long admits nobody. */
void acl_intersect(struct acl *acl, const struct acl *other);

/* For a file that has another owner than this effective list was meant for: gives the owner's rights to `uid` too. */
void acl_name_owner(struct acl *acl, uid_t uid);

/* For a file that has another group than this effective list was meant for: moves the group's rights to `gid`. */
void acl_name_group(struct acl *acl, gid_t gid);

/* Undoes the last two in a stored list, for a file that has this owner and this group. */
void acl_unname(struct acl *acl, uid_t uid, gid_t gid);

#endif
