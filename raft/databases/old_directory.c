#include "raft/databases/old_directory.h"

#include <dirent.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/databases/placement.h"
#include "raft/util/smallfile.h"
#include "vfs/util/off_stack.h"

struct walk {
    const char *first, *root;
    char from[PATH_SIZE], to[PATH_SIZE]; /* absolute */
};

static bool is_dropped_copy(const struct walk *w)
{
    if (path_suffix(w->from, strlen(w->from), NULL) != SUFFIX_DROPPED) {
        return false;
    }
    return path_kind_of(w->from, &(struct path_rules){.member = w->first}) == KIND_DUSTS;
}

static bool extend(char path[PATH_SIZE], size_t len, const char *name)
{
    return (size_t)snprintf(path + len, PATH_SIZE - len, "/%s", name) < PATH_SIZE - len;
}

static bool move_file(const struct walk *w)
{
    struct stat st;

    if (lstat(w->to, &st) == 0) {
        return false; /* rename would overwrite that file */
    }
    if (placement_make_room(w->root, w->to + strlen(w->root) + 1, NULL) != DUST_OK) {
        return false;
    }
    return rename(w->from, w->to) == 0;
}

/* Moves the files that were set aside from w->from and below to w->to, and removes w->from if it is empty then. */
static void clear(struct walk *w, unsigned depth) // NOLINT(misc-no-recursion): as deep as a database's name
{
    size_t from_len = strlen(w->from), to_len = strlen(w->to);
    DIR *stream = opendir(w->from);
    bool has_moved = false;
    const struct dirent *d;
    struct stat st;

    if (stream == NULL) {
        return;
    }
    while ((d = readdir(stream)) != NULL) {
        if (strcmp(d->d_name, ".") == 0 || strcmp(d->d_name, "..") == 0 || !extend(w->from, from_len, d->d_name) ||
            !extend(w->to, to_len, d->d_name) || lstat(w->from, &st) != 0) {
            continue;
        }
        if (S_ISREG(st.st_mode) && is_dropped_copy(w)) {
            has_moved = move_file(w) || has_moved;
        } else if (S_ISDIR(st.st_mode) && depth < DATABASE_DEPTH_MAX && !path_is_in_state(w->from)) {
            clear(w, depth + 1);
        }
    }
    closedir(stream);

    /* The loop has extended both paths in place, so cut them back to the directories. */
    w->from[from_len] = w->to[to_len] = '\0';
    if (has_moved) {
        (void)folder_flush(w->to, NULL);
    }
    if (rmdir(w->from) != 0) {
        (void)folder_flush(w->from, NULL);
    }
}

/* Is the path, from its byte `at` on, made of real directories? */
static bool has_no_links(char *path, size_t at)
{
    struct stat st;

    for (char *slash = path + at; (slash = strchr(slash + 1, '/')) != NULL;) {
        bool is_directory;

        *slash = '\0';
        is_directory = lstat(path, &st) == 0 && S_ISDIR(st.st_mode);
        *slash = '/';
        if (!is_directory) {
            return false;
        }
    }
    return lstat(path, &st) == 0 && S_ISDIR(st.st_mode);
}

void old_directory_clear(const char *first, const char *root, const char *from, const char *to)
{
    OFF_STACK(struct walk, w, 1);

    w->first = first;
    w->root = root;
    if (snprintf(w->from, PATH_SIZE, "%s/%s", root, from) >= PATH_SIZE ||
        snprintf(w->to, PATH_SIZE, "%s/%s", root, to) >= PATH_SIZE || !has_no_links(w->from, strlen(root))) {
        return;
    }
    clear(w, 1);
    strrchr(w->from, '/')[1] = '\0';
    (void)folder_flush(w->from, NULL);
}
