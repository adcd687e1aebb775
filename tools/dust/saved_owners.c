#include "tools/dust/saved_owners.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tools/database_file/names.h"
#include "tools/dust/saved_files.h"
#include "tools/file_replication/export.h"
#include "vfs/util/ownership.h"
#include "vfs/util/pack_files.h"
#include "vfs/util/placeholder.h"
#include "vfs/util/sync_names.h"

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

/* Gives the copy the original's group and, under root, its owner. Those who may write the original get access to it. */
static void copy_to_one(const char *original, const char *copy)
{
    char link[OWNERS_LINK_SIZE];
    struct stat from, st;
    bool has_group;
    int fd = placeholder_stat(original, &from) == 0 ? saved_owners_open(copy, link, &st) : -1;

    if (fd < 0) {
        return;
    }
    has_group = chown(link, geteuid() == 0 ? from.st_uid : (uid_t)-1, from.st_gid) == 0;
    if (has_group && S_ISREG(st.st_mode)) {
        /* Each read bit is one above its write bit, so a group or others may read only if they may also write. */
        mode_t writers = from.st_mode & (S_IWGRP | S_IWOTH), readers = from.st_mode & writers << 1;

        (void)chmod(link, S_IRUSR | S_IWUSR | writers | readers);
    }
    close(fd);
}

static int copy_to_pack(const char *pack, void *index)
{
    copy_to_one(index, pack);
    return 0;
}

void saved_owners_copy(const char *original, const char *copy)
{
    copy_to_one(original, copy);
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

static bool find_owner(const struct saved_owners *owners, const char *path, struct stat *out)
{
    char dir[PATH_SIZE];

    if (owners->store[0] != '\0' && export_find_owner(owners->store, path, out)) {
        return true;
    }
    return stat(names_directory_of(path, dir), out) == 0;
}

void saved_owners_give(const struct saved_owners *owners, const char *path)
{
    char link[OWNERS_LINK_SIZE];
    struct stat st, owner;
    int fd = saved_owners_open(path, link, &st);

    if (fd < 0) {
        return;
    }
    if (st.st_uid == geteuid() && find_owner(owners, path, &owner)) {
        /* The import needs to write. A read-only database gets its exact mode when the program starts. */
        bool has_new_mode =
            S_ISREG(st.st_mode) && S_ISREG(owner.st_mode) && chmod(link, (owner.st_mode & ACCESSPERMS) | S_IWUSR) == 0;
        bool has_new_owner = geteuid() == 0 && chown(link, owner.st_uid, owner.st_gid) == 0;

        if (has_new_mode || has_new_owner) {
            ownership_follow(path);
        }
    }
    close(fd);
}

/* The directories come first, because their owner may decide that of the database. */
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

bool saved_owners_are_missing(const char *first)
{
    struct stat st;

    return geteuid() == 0 && lstat(first, &st) == 0 && st.st_uid == 0;
}
