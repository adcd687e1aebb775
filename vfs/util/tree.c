#include "vfs/util/tree.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "vfs/util/off_stack.h"

static int is_entry(const struct dirent *entry)
{
    return strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0;
}

static int by_name(const struct dirent **a, const struct dirent **b)
{
    return strcmp((*a)->d_name, (*b)->d_name);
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
    int n = scandir(path, &entries, is_entry, by_name);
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
