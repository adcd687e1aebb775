/* tree - walks the files below a directory, in the order of their names. It follows no symbolic link.
 *
 * A directory's names are read before any of them is visited, so the visitor may add files. No state; any thread. */
#ifndef DUST_VFS_UTIL_TREE_H
#define DUST_VFS_UTIL_TREE_H

#include <dirent.h>
#include <fcntl.h>
#include <stdbool.h>
#include <string.h>
#include <unistd.h>

enum tree_kind {
    TREE_FILE,
    TREE_DIRECTORY,
    TREE_LINK,
    TREE_UNREADABLE /* a directory that was to be entered; errno says why not */
};

enum tree_step { TREE_NEXT, TREE_ENTER, TREE_STOP };

typedef enum tree_step (*tree_visit_fn)(void *ctx, const char *path, enum tree_kind kind);

/* With a `depth` of 1, only the directory's own entries are visited. Returns true if the visitor has stopped it. */
bool tree_walk(const char *dir, unsigned depth, tree_visit_fn visit, void *ctx);

/* Opens a directory in `parent` for readdir(), with these further flags. NULL, with errno. */
static inline DIR *tree_open_at(int parent, const char *name, int flags)
{
    // NOLINTNEXTLINE(clang-analyzer-unix.StdCLibraryFunctions): dirfd() of an open directory cannot fail
    int fd = openat(parent, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC | flags);
    DIR *stream = fd >= 0 ? fdopendir(fd) : NULL;

    if (fd >= 0 && stream == NULL) {
        close(fd);
    }
    return stream;
}

/* Goes through the names in one directory, other than "." and "..". A NULL stream has none. */
struct dir_reader {
    DIR *stream;
    const char *name;
};

/* Moves on to the next name. At the end, or unless `goes_on`, it closes the stream and returns false. So a loop must end
 * through this call, and not with break or return. */
static inline bool dir_read(struct dir_reader *d, bool goes_on)
{
    if (d->stream == NULL) {
        return false;
    }
    for (const struct dirent *entry; goes_on && (entry = readdir(d->stream)) != NULL;) {
        d->name = entry->d_name;
        if (strcmp(d->name, ".") != 0 && strcmp(d->name, "..") != 0) {
            return true;
        }
    }
    closedir(d->stream);
    d->stream = NULL;
    return false;
}

#endif
