/* See acl.h. The kernel keeps a list in an extended attribute: the version in 4 bytes, and then for each entry its tag
 * in 2 bytes, its rights in 2 and its id in 4, all little-endian. */
#include "vfs/util/acl.h"

#include <endian.h>
#include <errno.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>

#define VERSION 2u
#define ALL_RIGHTS 7u

static const char *const attributes[] = {
    [ACL_OF_ACCESS] = "system.posix_acl_access", [ACL_FOR_NEW_FILES] = "system.posix_acl_default"};

struct stored_entry {
    uint16_t tag, rights;
    uint32_t id;
};

struct stored {
    uint32_t version;
    struct stored_entry entries[ACL_ENTRIES_MAX + 3];
};

static size_t stored_size(unsigned n_entries)
{
    return offsetof(struct stored, entries) + n_entries * sizeof(struct stored_entry);
}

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

/* The rights that all entries with this tag share. Without such an entry, that is all rights. */
static unsigned rights_of(const struct acl *acl, enum acl_tag tag)
{
    unsigned rights = ALL_RIGHTS;

    for (unsigned i = 0; i < acl->n; i++) {
        if (acl->entries[i].tag == tag) {
            rights &= acl->entries[i].rights;
        }
    }
    return rights;
}

static bool has_tag(const struct acl *acl, enum acl_tag tag)
{
    for (unsigned i = 0; i < acl->n; i++) {
        if (acl->entries[i].tag == tag) {
            return true;
        }
    }
    return false;
}

static bool is_masked(enum acl_tag tag)
{
    return tag == ACL_TAG_NAMED_USER || tag == ACL_TAG_GROUP || tag == ACL_TAG_NAMED_GROUP;
}

/* ---- the two forms ---- */

void acl_from_mode(mode_t mode, struct acl *out)
{
    out->n = 0;
    put(out, ACL_TAG_OWNER, ACL_NO_ID, (mode >> 6) & ALL_RIGHTS);
    put(out, ACL_TAG_GROUP, ACL_NO_ID, (mode >> 3) & ALL_RIGHTS);
    put(out, ACL_TAG_OTHER, ACL_NO_ID, mode & ALL_RIGHTS);
}

void acl_apply_mask(struct acl *acl)
{
    unsigned mask = rights_of(acl, ACL_TAG_MASK), n = 0;

    for (unsigned i = 0; i < acl->n; i++) {
        struct acl_entry entry = acl->entries[i];

        if (is_masked(entry.tag)) {
            entry.rights &= mask;
        }
        if (entry.tag != ACL_TAG_MASK) {
            acl->entries[n++] = entry;
        }
    }
    acl->n = n;
}

void acl_add_mask(struct acl *acl)
{
    unsigned mask = 0;

    if (acl_is_mode(acl) || has_tag(acl, ACL_TAG_MASK)) {
        return;
    }
    for (unsigned i = 0; i < acl->n; i++) {
        mask |= is_masked(acl->entries[i].tag) ? acl->entries[i].rights : 0;
    }

    /* Linux ignores a list whose mask is empty, and would treat those whom the list denies as others. */
    put(acl, ACL_TAG_MASK, ACL_NO_ID, mask != 0 ? mask : rights_of(acl, ACL_TAG_OTHER));
}

/* ---- reading and writing ---- */

void acl_load(const char *path, enum acl_kind kind, mode_t mode, struct acl *out)
{
    struct stored stored;
    ssize_t size = getxattr(path, attributes[kind], &stored, stored_size(ACL_ENTRIES_MAX));

    out->n = 0;
    if (size < 0 && errno != ENODATA && errno != EOPNOTSUPP && errno != ENOSYS) {
        acl_from_mode(mode & S_IRWXU, out);
        return;
    }
    for (; (ssize_t)stored_size(out->n + 1) <= size; out->n++) {
        const struct stored_entry *entry = &stored.entries[out->n];

        out->entries[out->n] =
            (struct acl_entry){.tag = le16toh(entry->tag), .rights = le16toh(entry->rights), .id = le32toh(entry->id)};
    }
    if (out->n == 0 && kind == ACL_OF_ACCESS) {
        acl_from_mode(mode, out);
    }
}

bool acl_store(const char *path, enum acl_kind kind, const struct acl *acl)
{
    struct stored stored = {.version = htole32(VERSION)};

    for (unsigned i = 0; i < acl->n; i++) {
        stored.entries[i] = (struct stored_entry){.tag = htole16((uint16_t)acl->entries[i].tag),
            .rights = htole16((uint16_t)acl->entries[i].rights),
            .id = htole32(acl->entries[i].id)};
    }
    return setxattr(path, attributes[kind], &stored, stored_size(acl->n), 0) == 0;
}

void acl_read(const char *path, mode_t mode, struct acl *out)
{
    acl_load(path, ACL_OF_ACCESS, mode, out);
    acl_apply_mask(out);
}

bool acl_write(const char *path, const struct acl *acl)
{
    mode_t narrowest = acl_narrowest_mode(acl);
    struct acl whole = *acl;

    acl_add_mask(&whole);
    if (acl_store(path, ACL_OF_ACCESS, &whole)) {
        return true;
    }

    /* A list of three entries sets the mode and removes the file's list in one step. chmod would put that list into effect. */
    acl_from_mode(narrowest, &whole);
    if (acl_store(path, ACL_OF_ACCESS, &whole)) {
        return true;
    }
    return chmod(path, acl_exists(path) ? narrowest & S_IRWXU : narrowest) == 0;
}

mode_t acl_limit_new_file(const char *directory, mode_t mask)
{
    struct acl acl;
    enum acl_tag group;

    acl_load(directory, ACL_FOR_NEW_FILES, S_IRWXU, &acl);
    if (acl.n == 0) {
        return ~mask;
    }
    group = has_tag(&acl, ACL_TAG_MASK) ? ACL_TAG_MASK : ACL_TAG_GROUP;
    return rights_of(&acl, ACL_TAG_OWNER) << 6 | rights_of(&acl, group) << 3 | rights_of(&acl, ACL_TAG_OTHER);
}

bool acl_is_absent(int fd)
{
    return fgetxattr(fd, attributes[ACL_OF_ACCESS], NULL, 0) < 0 && errno == ENODATA;
}

bool acl_exists(const char *path)
{
    return getxattr(path, attributes[ACL_OF_ACCESS], NULL, 0) > 0;
}

/* ---- comparing and narrowing ---- */

bool acl_is_mode(const struct acl *acl)
{
    return acl->n == 3;
}

bool acl_is_equal(const struct acl *a, const struct acl *b)
{
    return a->n == b->n && memcmp(a->entries, b->entries, a->n * sizeof a->entries[0]) == 0;
}

mode_t acl_narrowest_mode(const struct acl *acl)
{
    unsigned mask = rights_of(acl, ACL_TAG_MASK);
    unsigned group = rights_of(acl, ACL_TAG_GROUP) & mask, other = rights_of(acl, ACL_TAG_OTHER);

    /* A named user or group may have fewer rights than the class that it falls into. */
    if (has_tag(acl, ACL_TAG_NAMED_USER) || has_tag(acl, ACL_TAG_NAMED_GROUP)) {
        unsigned named = rights_of(acl, ACL_TAG_NAMED_USER) & rights_of(acl, ACL_TAG_NAMED_GROUP) & mask;

        group &= named;
        other &= named;
    }
    return rights_of(acl, ACL_TAG_OWNER) << 6 | group << 3 | other;
}

/* What the file's group may have if it is not the one that the list was meant for. Its users may be in any other group too. */
static unsigned rights_of_any_group(const struct acl *acl)
{
    return rights_of(acl, ACL_TAG_GROUP) & rights_of(acl, ACL_TAG_NAMED_GROUP) & rights_of(acl, ACL_TAG_OTHER);
}

void acl_narrow_group(struct acl *acl)
{
    /* The users of the intended group now count as others. */
    unsigned other = rights_of(acl, ACL_TAG_OTHER) & rights_of(acl, ACL_TAG_GROUP) & rights_of(acl, ACL_TAG_MASK);

    put(acl, ACL_TAG_GROUP, ACL_NO_ID, rights_of_any_group(acl));
    put(acl, ACL_TAG_OTHER, ACL_NO_ID, other);
}

static bool is_valid_entry(const struct acl_entry *entry)
{
    bool is_named = entry->tag == ACL_TAG_NAMED_USER || entry->tag == ACL_TAG_NAMED_GROUP;
    bool is_plain = entry->tag == ACL_TAG_OWNER || entry->tag == ACL_TAG_GROUP || entry->tag == ACL_TAG_OTHER;

    return entry->rights <= ALL_RIGHTS && (is_named || (is_plain && entry->id == ACL_NO_ID));
}

bool acl_is_effective(const struct acl *acl)
{
    for (const struct acl_entry *entry = acl->entries; entry < acl->entries + acl->n; entry++) {
        bool is_in_order = entry == acl->entries || entry[-1].tag < entry->tag ||
                           (entry[-1].tag == entry->tag && entry[-1].id < entry->id);

        if (!is_in_order || !is_valid_entry(entry)) {
            return false;
        }
    }
    return has_tag(acl, ACL_TAG_OWNER) && has_tag(acl, ACL_TAG_GROUP) && has_tag(acl, ACL_TAG_OTHER);
}

/* The rights that the list is sure to give those whom another list's entry is about. */
static unsigned rights_for(const struct acl *acl, const struct acl_entry *wanted)
{
    for (const struct acl_entry *entry = acl->entries; entry < acl->entries + acl->n; entry++) {
        if (entry->tag == wanted->tag && entry->id == wanted->id) {
            return entry->rights;
        }
    }
    return rights_of_any_group(acl);
}

void acl_intersect(struct acl *acl, const struct acl *other)
{
    const struct acl own = *acl, *both[] = {&own, other};

    acl->n = 0;
    for (size_t i = 0; i < 2; i++) {
        for (const struct acl_entry *entry = both[i]->entries; entry < both[i]->entries + both[i]->n; entry++) {
            put(acl, entry->tag, entry->id, rights_for(&own, entry) & rights_for(other, entry));
            if (acl->n == ACL_ENTRIES_MAX) {
                acl_from_mode(0, acl);
                return;
            }
        }
    }
}

void acl_name_owner(struct acl *acl, uid_t uid)
{
    put(acl, ACL_TAG_NAMED_USER, uid, rights_of(acl, ACL_TAG_OWNER));
}

void acl_name_group(struct acl *acl, gid_t gid)
{
    put(acl, ACL_TAG_NAMED_GROUP, gid, rights_of(acl, ACL_TAG_GROUP));
    put(acl, ACL_TAG_GROUP, ACL_NO_ID, rights_of_any_group(acl));
}

void acl_unname(struct acl *acl, uid_t uid, gid_t gid)
{
    struct acl named = *acl;

    acl_apply_mask(&named);
    acl->n = 0;

    /* The named groups come after the file's group, so this one's entry replaces that. */
    for (const struct acl_entry *entry = named.entries; entry < named.entries + named.n; entry++) {
        if (entry->tag == ACL_TAG_NAMED_GROUP && entry->id == gid) {
            put(acl, ACL_TAG_GROUP, ACL_NO_ID, entry->rights);
        } else if (entry->tag != ACL_TAG_NAMED_USER || entry->id != uid) {
            put(acl, entry->tag, entry->id, entry->rights);
        }
    }
    acl_add_mask(acl);
}
