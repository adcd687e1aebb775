#include "vfs/util/tree.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "vfs/util/array.h"
#include "vfs/util/fd.h"
#include "vfs/util/off_stack.h"

static int is_entry(const struct dirent *entry)
{
    return strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0;
}

static int by_name(const void *a, const void *b)
{
    return strcmp((*(struct dirent *const *)a)->d_name, (*(struct dirent *const *)b)->d_name);
}

static bool add_entry(struct dirent ***entries, unsigned *n, unsigned *room, const struct dirent *entry)
{
    // NOLINTNEXTLINE(bugprone-sizeof-expression): the items are pointers
    struct dirent *copy = ARRAY_MAKE_ROOM(*entries, *n, *room, 16) ? malloc(entry->d_reclen) : NULL;

    if (copy != NULL) {
        memcpy(copy, entry, entry->d_reclen);
        (*entries)[(*n)++] = copy;
    }
    return copy != NULL;
}

/* Lists a directory in order, as scandir does. The C library's own open would pass for the program's under `dust run`, whose filter
 * then hides the state directories. */
static int list(const char *path, struct dirent ***entries)
{
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_NONBLOCK | O_CLOEXEC), error = 0;
    DIR *directory = fd >= 0 ? fdopendir(fd) : NULL;
    unsigned n = 0, room = 0;

    if (directory == NULL) {
        error = errno;
        fd_close(fd);
        errno = error;
        return -1;
    }
    while (error == 0) {
        const struct dirent *entry;

        errno = 0;
        entry = readdir(directory);
        if (entry == NULL) {
            error = errno;
            break;
        }
        if (is_entry(entry) && !add_entry(entries, &n, &room, entry)) {
            error = ENOMEM;
        }
    }
    closedir(directory);
    while (error != 0 && n > 0) {
        free((*entries)[--n]);
    }
    if (n > 1) {
        qsort((void *)*entries, n, sizeof(struct dirent *), by_name);
    }
    errno = error;
    return error == 0 ? (int)n : -1;
}

static enum tree_step visit_entry(const char *path, unsigned type, tree_visit_fn visit, void *ctx)
{
    struct stat st;

    if (type == DT_UNKNOWN && lstat(path, &st) == 0) {
        type = IFTODT(st.st_mode);
    }
    if (type == DT_DIR) {
        return visit(ctx, path, TREE_DIRECTORY);
    }
    if (type == DT_REG || type == DT_LNK) {
        return visit(ctx, path, type == DT_REG ? TREE_FILE : TREE_LINK) == TREE_STOP ? TREE_STOP : TREE_NEXT;
    }
    return TREE_NEXT;
}

/* Visits the entries of the directory at `path`, and enters those that the visitor asks for. Returns true if it has
 * stopped the walk. All levels share the buffer `path`. */
// NOLINTNEXTLINE(misc-no-recursion): at most `depth` deep
static bool walk(char path[PATH_MAX], unsigned depth, tree_visit_fn visit, void *ctx)
{
    size_t len = strlen(path) - (path[strlen(path) - 1] == '/');
    struct dirent **entries = NULL;
    int n = list(path, &entries);
    bool is_stopped = n < 0 && errno != ENOENT && visit(ctx, path, TREE_UNREADABLE) == TREE_STOP;

    /* The loop goes on after a stop, to free the remaining entries. */
    for (int i = 0; i < n; i++) {
        if (!is_stopped && len + (size_t)snprintf(path + len, PATH_MAX - len, "/%s", entries[i]->d_name) < PATH_MAX) {
            enum tree_step step = visit_entry(path, entries[i]->d_type, visit, ctx);

            is_stopped = step == TREE_STOP || (step == TREE_ENTER && depth > 1 && walk(path, depth - 1, visit, ctx));
        }
        free(entries[i]);
    }
    free((void *)entries);
    return is_stopped;
}

bool tree_walk(const char *dir, unsigned depth, tree_visit_fn visit, void *ctx)
{
    OFF_STACK(char, path, PATH_MAX);

    return snprintf(path, PATH_MAX, "%s", dir[0] != '\0' ? dir : "/") < PATH_MAX && walk(path, depth, visit, ctx);
}
