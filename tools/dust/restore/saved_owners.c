#include "tools/dust/restore/saved_owners.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/restore/saved_files.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/export.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/pack_files.h"
#include "vfs/paths/placeholder.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/fd.h"
#include "vfs/util/file_rights.h"

/* Opens a file or directory whose owner is to change. Returns a descriptor, and its name in `link`; or -1 if the
 * invariant forbids a change. With O_PATH, its close ends no lock. */
int saved_owners_open(const char *path, char link[OWNERS_LINK_SIZE], struct stat *st)
{
    int fd = open(path, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    char real[PATH_MAX] = "";

    if (fd < 0) {
        return -1;
    }
    snprintf(link, OWNERS_LINK_SIZE, "/proc/self/fd/%d", fd);

    /* The descriptor's real path differs from `path` if any directory on the way is a link. */
    if (readlink(link, real, sizeof real - 1) > 0 && strcmp(real, path) == 0 && fstat(fd, st) == 0 &&
        (S_ISDIR(st->st_mode) || (S_ISREG(st->st_mode) && st->st_nlink == 1))) {
        return fd;
    }
    close(fd);
    return -1;
}

/* Takes all rights from those who may not both read and write. */
static void keep_writers(struct acl *acl)
{
    acl_apply_mask(acl);
    for (struct acl_entry *entry = acl->entries; entry < acl->entries + acl->n; entry++) {
        entry->rights = (entry->rights & (R_OK | W_OK)) == (R_OK | W_OK) ? R_OK | W_OK : 0;
    }
    acl_add_mask(acl);
}

/* Gives the copy the original's group and, under root, its owner. A database gets the rest of its rights too. */
static void copy_to_one(const char *original, const char *copy, enum saved_readers readers)
{
    char link[OWNERS_LINK_SIZE], name[DATA_PATH_SIZE];
    const char *file = placeholder_name(original, name);
    struct file_rights rights;
    struct stat from, st;
    int fd = stat(file, &from) == 0 ? saved_owners_open(copy, link, &st) : -1;

    if (fd < 0) {
        return;
    }
    if (S_ISREG(st.st_mode)) {
        file_rights_read(file, &from, &rights);
        if (readers == SAVED_FOR_WRITERS) {
            keep_writers(&rights.access);
        }
        file_rights_allow_owner(&rights, S_IRUSR | S_IWUSR);
        file_rights_set(fd, &rights);
    } else {
        (void)!chown(link, geteuid() == 0 ? from.st_uid : (uid_t)-1, from.st_gid);
    }
    close(fd);
}

static int copy_to_pack(const char *pack, void *index)
{
    copy_to_one(index, pack, SAVED_FOR_WRITERS);
    return 0;
}

void saved_owners_copy(const char *original, const char *copy, enum saved_readers readers)
{
    copy_to_one(original, copy, readers);
    if (is_file_index(copy)) {
        pack_files_visit(copy, copy_to_pack, (void *)original);
    }
}

static int note_store(const char *store, void *ctx)
{
    struct saved_owners *owners = ctx;

    snprintf(owners->store, sizeof owners->store, "%s", store);
    return 1;
}

void saved_owners_init(struct saved_owners *owners, const char *first)
{
    char dir[PATH_SIZE];

    owners->store[0] = '\0';
    saved_files_visit_stores(names_directory_of(first, dir), 1, note_store, owners);
}

/* The mode is 0 if only the owner and the group are known. */
static bool find_rights(const struct saved_owners *owners, const char *path, struct file_rights *out)
{
    char dir[PATH_SIZE];
    struct stat st;

    if (owners->store[0] != '\0' && export_find_rights(owners->store, path, out)) {
        return true;
    }
    if (stat(names_directory_of(path, dir), &st) != 0) {
        return false;
    }
    *out = (struct file_rights){.uid = st.st_uid, .gid = st.st_gid};
    return true;
}

void saved_owners_give(const struct saved_owners *owners, const char *path)
{
    char link[OWNERS_LINK_SIZE];
    struct file_rights rights;
    struct stat st;
    int fd = saved_owners_open(path, link, &st);

    if (fd < 0) {
        return;
    }
    if (st.st_uid == geteuid() && find_rights(owners, path, &rights)) {
        if ((rights.mode & S_IFMT) == (st.st_mode & S_IFMT)) {
            /* The import needs to write. What is read-only gets its exact mode when the program starts. */
            file_rights_allow_owner(&rights, S_ISDIR(st.st_mode) ? S_IRWXU : S_IWUSR);
            file_rights_set(fd, &rights);
        } else if (geteuid() == 0) {
            (void)!chown(link, rights.uid, rights.gid);
        }
        ownership_follow(path);
    }
    close(fd);
}

/* The directories come first, because their owner may decide that of the database, and they may keep it private. */
void saved_owners_give_below(const struct saved_owners *owners, const char *root, const char *name, bool all_new)
{
    char path[RESTORED_PATH_SIZE];
    struct stat st;

    if (snprintf(path, sizeof path, "%s/%s", root, name) >= (int)sizeof path) {
        return;
    }
    for (char *slash = path + strlen(root); (slash = strchr(slash + 1, '/')) != NULL; *slash = '/') {
        *slash = '\0';
        if (all_new || (lstat(path, &st) == 0 && (st.st_mode & S_IXOTH) != 0)) {
            saved_owners_give(owners, path);
        }
    }
    saved_owners_give(owners, path);
}

void saved_owners_give_one(const char *path)
{
    struct saved_owners owners;

    saved_owners_init(&owners, path);
    saved_owners_give(&owners, path);
}

void saved_owners_give_rights(const char *path, struct file_rights *rights)
{
    char link[OWNERS_LINK_SIZE];
    struct stat st;
    int fd = saved_owners_open(path, link, &st);

    if (fd >= 0 && S_ISREG(st.st_mode)) {
        /* Root has given the file to a new user, for whom the former group means nothing. */
        if (geteuid() == 0 && st.st_uid != 0 && st.st_uid != rights->uid) {
            rights->uid = st.st_uid;
            file_rights_adapt_to_group(rights, st.st_gid);
        }
        file_rights_allow_owner(rights, S_IWUSR);
        file_rights_set(fd, rights);
    }
    fd_close(fd);
}

bool saved_owners_are_missing(const char *first)
{
    struct stat st;

    return geteuid() == 0 && lstat(first, &st) == 0 && st.st_uid == 0;
}
