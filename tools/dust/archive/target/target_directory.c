/* A directory as a target. Only target_create makes the directory itself, so that nothing is written to the local disk
 * in place of a file system that has been unmounted. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <mntent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/dust/archive/target/target.h"
#include "tools/dust/archive/util/new_file.h"
#include "vfs/util/fd.h"
#include "vfs/util/text_match.h"
#include "vfs/util/url.h"

#define ROOT_MAX 1024

struct directory {
    struct target target;
    char root[ROOT_MAX];
    bool is_known; /* at the last upload, the root was this directory: */
    dev_t device;
    ino_t inode;
};

static const char *root_of(const struct target *t)
{
    return ((const struct directory *)t)->root;
}

static char *path_of(const struct target *t, const char *name, char out[PATH_MAX])
{
    snprintf(out, PATH_MAX, "%s/%s", root_of(t), name);
    return out;
}

static int check_root(const struct target *t, struct err *e)
{
    struct stat st;

    if (stat(root_of(t), &st) == 0) {
        return DUST_OK;
    }
    return errno == ENOENT
               ? err_set(e, DUST_MOVED,
                     "the directory %s does not exist. Check the path, and that its file system is mounted", root_of(t))
               : err_sys(e, errno, "cannot use the directory %s", root_of(t));
}

/* Creates the directories that lead to `path`, except those within its first `known` bytes. */
static int make_parents(char *path, size_t known, struct err *e)
{
    int rv = DUST_OK;

    for (char *slash = strchr(path + known + 1, '/'); rv == DUST_OK && slash != NULL; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        if (mkdir(path, 0700) == 0) {
            rv = flush_directory_of(path, e);
        } else if (errno != EEXIST) {
            rv = err_sys(e, errno, "cannot create the directory %s", path);
        }
        *slash = '/';
    }
    return rv;
}

/* ---- file systems that are not mounted ---- */

/* Gives the deepest mount point of the table that holds the path, or "". */
static void find_mount_point(const char *table, const char *path, char out[PATH_MAX])
{
    FILE *file = setmntent(table, "re");
    char line[2 * PATH_MAX];
    struct mntent entry;

    out[0] = '\0';
    while (file != NULL && getmntent_r(file, &entry, line, sizeof line) != NULL) {
        for (size_t n = strlen(entry.mnt_dir); n > 0 && entry.mnt_dir[n - 1] == '/'; n--) {
            entry.mnt_dir[n - 1] = '\0';
        }
        if (path_is_at_or_below(path, entry.mnt_dir) && strlen(entry.mnt_dir) > strlen(out)) {
            snprintf(out, PATH_MAX, "%s", entry.mnt_dir);
        }
    }
    if (file != NULL) {
        endmntent(file);
    }
}

static bool is_mount_point(const char *directory)
{
    char real[PATH_MAX], found[PATH_MAX];

    if (realpath(directory, real) == NULL) {
        return false;
    }
    find_mount_point("/proc/self/mounts", real, found);
    return strcmp(found, real) == 0;
}

static int check_fstab(const struct target *t, struct err *e)
{
    char listed[PATH_MAX];

    find_mount_point("/etc/fstab", root_of(t), listed);
    return listed[0] == '\0' || is_mount_point(listed) || access("/proc/self/mounts", R_OK) != 0
               ? DUST_OK
               : err_set(e, DUST_MOVED, "%s is in /etc/fstab, but is not mounted. Mount it", listed);
}

/* NULL at the end, and with errno set after a failure. */
static const char *next_name(DIR *dir)
{
    const struct dirent *entry;

    do {
        errno = 0;
        entry = readdir(dir);
    } while (entry != NULL && entry->d_name[0] == '.');
    return entry != NULL ? entry->d_name : NULL;
}

static bool is_missing_or_empty(const char *directory)
{
    DIR *dir = opendir(directory);
    bool yes = dir != NULL ? next_name(dir) == NULL : errno == ENOENT;

    if (dir != NULL) {
        closedir(dir);
    }
    return yes;
}

/* Fails if an archive may seem absent only because its file system is not mounted. A mount point without its file
 * system is an empty directory. A link that leads nowhere is much the same. */
int directory_check_absence(struct target *t, struct err *e)
{
    const char *root = root_of(t);
    char parent[ROOT_MAX];
    struct stat st;
    int rv = check_fstab(t, e);

    if (rv != DUST_OK || stat(root, &st) == 0) {
        return rv;
    }

    /* The root cannot be reached. Doubt that if it is a link, or if its parent looks like an unused mount point. */
    snprintf(parent, sizeof parent, "%.*s/", (int)(strrchr(root, '/') - root), root);
    return lstat(root, &st) == 0 || (is_missing_or_empty(parent) && !is_mount_point(parent))
               ? err_set(e, DUST_MOVED,
                     "the directory %s does not exist, and its file system may not be mounted. Mount it. Or, if this "
                     "is the first start, create the directory",
                     root)
               : DUST_OK;
}

/* ---- objects ---- */

static int create(struct target *t, struct err *e)
{
    char path[PATH_MAX];
    int rv = check_root(t, NULL) == DUST_OK ? DUST_OK : check_fstab(t, e);

    return rv == DUST_OK ? make_parents(path_of(t, "", path), 0, e) : rv;
}

/* Reads the first `limit` bytes of an open file into *out. */
static int read_file(int fd, const char *path, size_t limit, struct buffer *out, struct err *e)
{
    struct stat st;
    size_t size;
    ssize_t n;

    if (fstat(fd, &st) != 0) {
        return err_sys(e, errno, "cannot read %s", path);
    }
    size = (uint64_t)st.st_size < limit ? (size_t)st.st_size : limit;
    if (!buffer_reserve(out, size)) {
        return out_of_memory(e);
    }
    n = out->len < size ? fd_read_all(fd, (char *)out->data + out->len, size - out->len) : 0;
    out->len += n > 0 ? (size_t)n : 0;
    return n >= 0 ? DUST_OK : err_sys(e, errno, "cannot read %s", path);
}

/* Reads the first `limit` bytes of an object's file. */
static int get(struct target *t, const char *name, size_t limit, struct buffer *out, struct err *e)
{
    char path[PATH_MAX];
    int fd = open(path_of(t, name, path), O_RDONLY | O_CLOEXEC | O_NONBLOCK), rv;

    if (fd < 0 && errno != ENOENT) {
        return err_sys(e, errno, "cannot read %s", path);
    }

    /* The object counts as missing only if the directory itself is there. */
    if (fd < 0) {
        rv = check_root(t, e);
        return rv == DUST_OK ? DUST_NOTFOUND : rv;
    }
    rv = read_file(fd, path, limit, out, e);
    close(fd);
    return rv;
}

/* Fails once with DUST_MOVED if the root is another directory than at the last upload, as after a mount over it. The
 * writer then looks at what is there now. */
static int check_is_same(struct directory *d, struct err *e)
{
    struct stat st;
    bool has_changed;

    if (stat(d->root, &st) != 0) {
        return check_root(&d->target, e);
    }
    has_changed = d->is_known && (st.st_dev != d->device || st.st_ino != d->inode);
    d->is_known = true;
    d->device = st.st_dev;
    d->inode = st.st_ino;
    return has_changed ? err_set(e, DUST_MOVED, "%s is another directory than before. Archiving goes on there", d->root)
                       : DUST_OK;
}

/* Stores an object as a file that gets its name only when it is complete and flushed. */
static int put(struct target *t, const char *name, const struct buffer *data, enum put_mode mode, struct err *e)
{
    char path[PATH_MAX];
    struct new_file file;
    int rv = check_is_same((struct directory *)t, e);

    if (rv == DUST_OK) {
        rv = new_file_open(&file, path_of(t, name, path), 0600, e);
    }

    /* The object's folder does not exist yet. Create it, but never the root, which may have been unmounted. */
    if (rv == DUST_NOTFOUND) {
        rv = check_root(t, e);
        if (rv == DUST_OK) {
            rv = make_parents(path, strlen(root_of(t)), e);
        }
        if (rv == DUST_OK) {
            rv = new_file_open(&file, path, 0600, e);
        }
    }
    if (rv != DUST_OK) {
        return rv == DUST_NOTFOUND ? DUST_MOVED : rv;
    }
    rv = new_file_write(&file, data->data, data->len, 0, e);
    if (rv == DUST_OK) {
        rv = new_file_publish(&file, mode == PUT_REPLACE, e);
    }
    new_file_close(&file);
    return rv;
}

static int remove_object(struct target *t, const char *name, struct err *e)
{
    char path[PATH_MAX];

    return unlink(path_of(t, name, path)) == 0 || errno == ENOENT ? DUST_OK
                                                                  : err_sys(e, errno, "cannot delete %s", path);
}

/* ---- listing ---- */

static int compare_names(const void *a, const void *b, void *names)
{
    return strcmp((const char *)names + *(const uint64_t *)a, (const char *)names + *(const uint64_t *)b);
}

/* Collects the names after `after` in one buffer, with the offset of each. readdir may miss a file that is added
 * meanwhile, and yet return a later one. So a first pass finds the last name, and the second takes only the names up to
 * that. */
static int read_names(
    DIR *dir, const char *path, const char *after, struct buffer *names, struct numbers *offsets, struct err *e)
{
    char last[NAME_MAX + 1] = "";
    const char *name;

    while ((name = next_name(dir)) != NULL) {
        if (strcmp(name, last) > 0) {
            snprintf(last, sizeof last, "%s", name);
        }
    }
    if (errno != 0) {
        return err_sys(e, errno, "cannot list %s", path);
    }
    rewinddir(dir);
    while ((name = next_name(dir)) != NULL) {
        if (strcmp(name, after) > 0 && strcmp(name, last) <= 0 &&
            (!numbers_add(offsets, names->len) || !buffer_append(names, name, strlen(name) + 1))) {
            return out_of_memory(e);
        }
    }
    return errno != 0 ? err_sys(e, errno, "cannot list %s", path) : DUST_OK;
}

/* Passes the files of a folder to the callback, sorted by name. */
static int list(struct target *t, const char *folder, const char *after, listed_fn listed, void *ctx, struct err *e)
{
    char path[PATH_MAX];
    struct buffer names = {.data = NULL};
    struct numbers offsets = {.at = NULL};
    DIR *dir = opendir(path_of(t, folder, path));
    int rv;

    /* A folder is created with its first object, so a missing one is empty, provided that the root exists. */
    if (dir == NULL) {
        return errno == ENOENT ? check_root(t, e) : err_sys(e, errno, "cannot list %s", path);
    }
    rv = read_names(dir, path, after, &names, &offsets, e);
    if (rv == DUST_OK && offsets.n != 0) {
        qsort_r(offsets.at, offsets.n, sizeof *offsets.at, compare_names, names.data);
        for (size_t i = 0; i < offsets.n; i++) {
            const char *name = (const char *)names.data + offsets.at[i];
            struct stat st;

            // NOLINTNEXTLINE(clang-analyzer-unix.StdCLibraryFunctions): an open directory has a descriptor
            bool is_known = fstatat(dirfd(dir), name, &st, 0) == 0;

            /* Of the root, only the folders are wanted. */
            if (folder[0] == '\0' && is_known && !S_ISDIR(st.st_mode)) {
                continue;
            }
            if (!listed(ctx, name, is_known ? (uint64_t)st.st_size : SIZE_UNLISTED)) {
                break;
            }
        }
    }
    closedir(dir);
    numbers_free(&offsets);
    buffer_free(&names);
    return rv;
}

/* ---- opening ---- */

static void close_directory(struct target *t)
{
    free(t);
}

/* Makes the handle for a file:// URL. It does not touch the directory. */
int target_open_directory(const char *url, struct target **out, struct err *e)
{
    static const struct target_methods methods = {create, get, put, remove_object, list, close_directory};
    struct directory *d = calloc(1, sizeof *d);

    if (d == NULL) {
        return out_of_memory(e);
    }
    if (!url_local_path(url, d->root, sizeof d->root)) {
        free(d);
        return err_set(e, DUST_MISUSE,
            "%s does not name a directory by its full path. Write three slashes, as in file:///var/backups/app", url);
    }
    for (size_t n = strlen(d->root); n > 1 && d->root[n - 1] == '/'; n--) {
        d->root[n - 1] = '\0';
    }
    d->target.methods = &methods;
    *out = &d->target;
    return DUST_OK;
}
