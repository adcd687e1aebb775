/* See acl.h. The kernel keeps a list in an extended attribute: the version in 4 bytes, and then for each entry its tag
 * in 2 bytes, its rights in 2 and its id in 4, all little-endian. */
#include "vfs/util/acl.h"

#include <endian.h>
#include <errno.h>
#include <stdint.h>
#include <sys/stat.h>
#include <sys/xattr.h>

#define ATTRIBUTE "system.posix_acl_access"
#define VERSION 2u
#define NO_ID UINT32_MAX
#define ALL_RIGHTS 7u

struct stored_entry {
    uint16_t tag, rights;
    uint32_t id;
};

struct stored {
    uint32_t version;
    struct stored_entry entries[ACL_ENTRIES_MAX + 3];
};

/* Adds an entry in its place, or replaces the one with the same tag and id. */
static void put(struct acl *acl, enum acl_tag tag, unsigned id, unsigned rights)
{
    struct acl_entry *entries = acl->entries;
    unsigned at = 0;

    while (at < acl->n && (entries[at].tag < tag || (entries[at].tag == tag && entries[at].id < id))) {
        at++;
    }
    if (at == acl->n || entries[at].tag != tag || entries[at].id != id) {
        for (unsigned i = acl->n++; i > at; i--) {
            entries[i] = entries[i - 1];
        }
    }
    entries[at] = (struct acl_entry){.tag = tag, .rights = rights, .id = id};
}

static unsigned rights_of(const struct acl *acl, enum acl_tag tag)
{
    for (unsigned i = 0; i < acl->n; i++) {
        if (acl->entries[i].tag == tag) {
            return acl->entries[i].rights;
        }
    }
    return 0;
}

static bool is_masked(enum acl_tag tag)
{
    return tag == ACL_TAG_NAMED_USER || tag == ACL_TAG_GROUP || tag == ACL_TAG_NAMED_GROUP;
}

/* Reads a file's permissions as a list of effective rights: the three entries of its mode, and any that its access
 * control list adds. */
bool acl_read(const char *path, mode_t mode, struct acl *out)
{
    unsigned mask = (mode >> 3) & ALL_RIGHTS; /* with a list, the mode's group bits are its mask */
    struct stored stored;
    ssize_t size = lgetxattr(path, ATTRIBUTE, &stored, sizeof stored - 3 * sizeof stored.entries[0]);

    out->n = 0;
    put(out, ACL_TAG_OWNER, NO_ID, (mode >> 6) & ALL_RIGHTS);
    put(out, ACL_TAG_GROUP, NO_ID, mask);
    put(out, ACL_TAG_OTHER, NO_ID, mode & ALL_RIGHTS);

    /* Without a list, the mode says everything. ERANGE means a list that is too long to be read. */
    if (size < (ssize_t)sizeof stored.version) {
        return size >= 0 || errno != ERANGE;
    }
    for (size_t i = 0; i < ((size_t)size - sizeof stored.version) / sizeof stored.entries[0]; i++) {
        enum acl_tag tag = le16toh(stored.entries[i].tag);

        if (is_masked(tag) && (tag == ACL_TAG_GROUP || out->n < ACL_ENTRIES_MAX)) {
            put(out, tag, tag == ACL_TAG_GROUP ? NO_ID : le32toh(stored.entries[i].id),
                le16toh(stored.entries[i].rights) & mask);
        }
    }
    return true;
}

mode_t acl_limit_new_file(const char *directory, mode_t mask)
{
    struct stored stored;
    ssize_t size = getxattr(directory, "system.posix_acl_default", &stored, sizeof stored);
    unsigned rights[ACL_TAG_OTHER + 1] = {0};

    if (size < (ssize_t)sizeof stored.version) {
        return size < 0 && errno == ERANGE ? S_IRWXU : ~mask;
    }

    /* The mask comes after the group, and stands in its place in a mode. */
    for (size_t i = 0; i < ((size_t)size - sizeof stored.version) / sizeof stored.entries[0]; i++) {
        unsigned tag = le16toh(stored.entries[i].tag);

        rights[tag == ACL_TAG_MASK ? ACL_TAG_GROUP : tag % (ACL_TAG_OTHER + 1)] = le16toh(stored.entries[i].rights);
    }
    return rights[ACL_TAG_OWNER] << 6 | rights[ACL_TAG_GROUP] << 3 | rights[ACL_TAG_OTHER];
}

void acl_copy(const char *from, int fd)
{
    struct stored stored;
    ssize_t size = lgetxattr(from, ATTRIBUTE, &stored, sizeof stored);

    if (size > 0) {
        (void)fsetxattr(fd, ATTRIBUTE, &stored, (size_t)size, 0);
    }
}

bool acl_is_mode(const struct acl *acl)
{
    return acl->n == 3;
}

mode_t acl_narrowest_mode(const struct acl *acl)
{
    unsigned named = ALL_RIGHTS; /* a named user or group may have fewer rights than the class that it falls into */

    for (unsigned i = 0; i < acl->n; i++) {
        if (acl->entries[i].tag == ACL_TAG_NAMED_USER || acl->entries[i].tag == ACL_TAG_NAMED_GROUP) {
            named &= acl->entries[i].rights;
        }
    }
    return rights_of(acl, ACL_TAG_OWNER) << 6 | (rights_of(acl, ACL_TAG_GROUP) & named) << 3 |
           (rights_of(acl, ACL_TAG_OTHER) & named);
}

void acl_name_owner(struct acl *acl, uid_t uid)
{
    put(acl, ACL_TAG_NAMED_USER, uid, rights_of(acl, ACL_TAG_OWNER));
}

void acl_name_group(struct acl *acl, gid_t gid)
{
    unsigned group = rights_of(acl, ACL_TAG_GROUP);

    put(acl, ACL_TAG_NAMED_GROUP, gid, group);
    put(acl, ACL_TAG_GROUP, NO_ID, group & rights_of(acl, ACL_TAG_OTHER));
}

/* Stores a list as the file's permissions. If that fails, it sets the closest mode that gives nobody more. */
void acl_write(const char *path, const struct acl *acl)
{
    struct stored stored = {.version = htole32(VERSION)};
    struct acl whole = *acl;
    unsigned mask = 0;

    /* The kernel needs a mask with named entries. The rights are the effective ones already, so the mask has to allow
     * them all. */
    for (unsigned i = 0; i < acl->n; i++) {
        mask |= is_masked(acl->entries[i].tag) ? acl->entries[i].rights : 0;
    }
    if (!acl_is_mode(acl)) {
        put(&whole, ACL_TAG_MASK, NO_ID, mask);
    }
    for (unsigned i = 0; i < whole.n; i++) {
        stored.entries[i] = (struct stored_entry){.tag = htole16((uint16_t)whole.entries[i].tag),
            .rights = htole16((uint16_t)whole.entries[i].rights),
            .id = htole32(whole.entries[i].id)};
    }
    /* A list of three entries sets the mode, and removes a list that the file inherited from its directory. */
    if (setxattr(path, ATTRIBUTE, &stored, sizeof stored.version + whole.n * sizeof stored.entries[0], 0) != 0) {
        (void)chmod(path, acl_narrowest_mode(acl));
    }
}
