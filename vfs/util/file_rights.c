/* See file_rights.h. fchmod and its kin refuse a descriptor with O_PATH, so the calls go through its link in /proc. */
#include "vfs/util/file_rights.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "vfs/util/fd.h"
#include "vfs/util/off_stack.h"

#define SPECIAL_BITS (S_ISUID | S_ISGID | S_ISVTX)

static mode_t special_bits(const struct file_rights *rights)
{
    return S_ISDIR(rights->mode) ? rights->mode & (S_ISGID | S_ISVTX) : 0;
}

void file_rights_read(const char *path, const struct stat *st, struct file_rights *out)
{
    out->uid = st->st_uid;
    out->gid = st->st_gid;
    out->mode = st->st_mode;
    acl_load(path, ACL_OF_ACCESS, st->st_mode, &out->access);
    out->for_new_files.n = 0;
    if (S_ISDIR(st->st_mode)) {
        acl_load(path, ACL_FOR_NEW_FILES, S_IRWXU, &out->for_new_files);
    }
}

/* A list that is too long reads as the owner's alone, so the mode has to agree too. */
static bool has_list(const char *path, const struct stat *st, enum acl_kind kind, const struct acl *wanted)
{
    struct acl present;

    if (kind == ACL_OF_ACCESS && acl_is_mode(wanted)) {
        return (st->st_mode & ACCESSPERMS) == acl_narrowest_mode(wanted) && !acl_exists(path);
    }
    acl_load(path, kind, kind == ACL_OF_ACCESS ? st->st_mode : S_IRWXU, &present);
    return acl_is_equal(&present, wanted);
}

bool file_rights_are_set(const char *path, const struct stat *st, const struct file_rights *rights)
{
    mode_t special = st->st_mode & SPECIAL_BITS;

    if (st->st_gid != rights->gid || (geteuid() == 0 && st->st_uid != rights->uid)) {
        return false;
    }

    /* The file that the rights were read from may have bits that dust does not set. */
    if (special != special_bits(rights) && special != (rights->mode & SPECIAL_BITS)) {
        return false;
    }
    if (S_ISDIR(st->st_mode) && !has_list(path, st, ACL_FOR_NEW_FILES, &rights->for_new_files)) {
        return false;
    }
    return has_list(path, st, ACL_OF_ACCESS, &rights->access);
}

static bool set_default_list(const char *path, const struct stat *st, const struct acl *acl)
{
    struct acl narrowest;

    if (has_list(path, st, ACL_FOR_NEW_FILES, acl) || acl_store(path, ACL_FOR_NEW_FILES, acl)) {
        return true;
    }

    /* The list may name a user whom this user namespace lacks. */
    acl_from_mode(acl->n != 0 ? acl_narrowest_mode(acl) : S_IRWXU, &narrowest);
    return acl_store(path, ACL_FOR_NEW_FILES, &narrowest) || errno == EOPNOTSUPP;
}

/* Sets all but the owner and the group. */
static bool set_permissions(int fd, const struct file_rights *rights)
{
    const char *path = FD_LINK(fd);
    struct stat st;

    if (fstat(fd, &st) != 0) {
        return false;
    }
    if (S_ISDIR(st.st_mode) && !set_default_list(path, &st, &rights->for_new_files)) {
        return false;
    }
    if (!has_list(path, &st, ACL_OF_ACCESS, &rights->access) &&
        (!acl_write(path, &rights->access) || fstat(fd, &st) != 0)) {
        return false;
    }
    if ((st.st_mode & SPECIAL_BITS) == special_bits(rights)) {
        return true;
    }
    return chmod(path, (st.st_mode & ACCESSPERMS) | special_bits(rights)) == 0;
}

void file_rights_adapt_to_group(struct file_rights *rights, gid_t gid)
{
    if (rights->gid == gid) {
        return;
    }
    rights->gid = gid;
    acl_narrow_group(&rights->access);

    /* Only with this bit do new files get the directory's group. */
    if ((rights->mode & S_ISGID) != 0 && rights->for_new_files.n != 0) {
        acl_narrow_group(&rights->for_new_files);
    }
}

/* Sets the permissions that are safe with any group, for the time until the file has the right one. */
static bool set_for_any_group(int fd, const struct file_rights *rights, gid_t present)
{
    OFF_STACK(struct file_rights, narrowed, 1);

    *narrowed = *rights;
    file_rights_adapt_to_group(narrowed, present);
    return set_permissions(fd, narrowed);
}

bool file_rights_set(int fd, const struct file_rights *rights)
{
    bool has_group;
    struct stat st;

    if (fstat(fd, &st) != 0) {
        return false;
    }
    has_group = st.st_gid == rights->gid;
    if (!has_group) {
        if (!set_for_any_group(fd, rights, st.st_gid)) {
            return false;
        }
        has_group = fchownat(fd, "", (uid_t)-1, rights->gid, AT_EMPTY_PATH) == 0;
    }
    if (has_group && !set_permissions(fd, rights)) {
        return false;
    }

    /* The owner comes last, because root in a container may be unable to change another user's file, or to give one away. */
    if (st.st_uid != rights->uid && geteuid() == 0) {
        (void)!fchownat(fd, "", rights->uid, (gid_t)-1, AT_EMPTY_PATH);
    }
    return true;
}

void file_rights_allow_owner(struct file_rights *rights, mode_t mode)
{
    rights->access.entries[0].rights |= (mode & S_IRWXU) >> 6;
}

void file_rights_copy(const char *from, const char *to, mode_t for_owner)
{
    int saved = errno;
    OFF_STACK(struct file_rights, rights, 1);
    int fd = fd_high(open(to, O_PATH | O_NOFOLLOW | O_CLOEXEC));
    struct stat original, copy;

    if (fd >= 0 && fstat(fd, &copy) == 0 && (S_ISDIR(copy.st_mode) || (S_ISREG(copy.st_mode) && copy.st_nlink == 1)) &&
        stat(from, &original) == 0) {
        file_rights_read(from, &original, rights);
        file_rights_allow_owner(rights, for_owner);
        file_rights_set(fd, rights);
    }
    fd_close(fd);
    errno = saved;
}
