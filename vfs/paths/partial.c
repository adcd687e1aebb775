#include "vfs/paths/partial.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vfs/util/fd.h"
#include "vfs/util/tree.h"

#define LOCK_NAME "lock"
#define ATTEMPTS 10
#define DEPTH_MAX 256

/* Deletes all in a directory but the entry `kept`, and closes the stream. */
// NOLINTNEXTLINE(misc-no-recursion): DEPTH_MAX limits it
static void delete_entries(DIR *stream, const char *kept, unsigned depth)
{
    for (struct dir_reader d = {.stream = stream}; dir_read(&d, true);) {
        int parent = dirfd(d.stream);

        if (strcmp(d.name, kept) == 0 || unlinkat(parent, d.name, 0) == 0 || depth == DEPTH_MAX) {
            continue;
        }

        /* A copy has the modes of its original, which may be read-only. Root needs no permission. */
        if (geteuid() != 0) {
            (void)fchmodat(parent, d.name, S_IRWXU, AT_SYMLINK_NOFOLLOW);
        }
        delete_entries(tree_open_at(parent, d.name, O_NOFOLLOW), "", depth + 1);
        unlinkat(parent, d.name, AT_REMOVEDIR);
    }
}

void partial_delete_tree(const char *path)
{
    delete_entries(tree_open_at(AT_FDCWD, path, O_NOFOLLOW), "", 0);
    (void)remove(path);
}

/* Cuts p->result down to its directory. */
static char *cut_result(struct partial *p)
{
    char *slash = strrchr(p->result, '/');

    *slash = '\0';
    return slash;
}

void partial_leave(struct partial *p)
{
    /* A child that was forked meanwhile has the descriptor too, so closing it is not enough. */
    if (p->lock >= 0) {
        (void)flock(p->lock, LOCK_UN);
    }
    fd_release(&p->lock);
    fd_release(&p->directory);
}

/* The lock file goes last. It is closed before the directory is removed, because NFS keeps a name for an open file. */
static void delete_held(struct partial *p, const char *directory)
{
    delete_entries(tree_open_at(p->directory, ".", 0), LOCK_NAME, 0);
    unlinkat(p->directory, LOCK_NAME, 0);
    partial_leave(p);
    rmdir(directory);
}

/* Returns 0 or an errno: EWOULDBLOCK if another has the lock, and ENOENT if its last holder has just deleted it. */
static int take_lock(struct partial *p, const char *directory, bool is_new)
{
    struct stat held, named;

    p->directory = fd_high(open(directory, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
    if (p->directory < 0) {
        return errno;
    }
    p->lock = fd_high(openat(p->directory, LOCK_NAME, O_RDWR | O_CREAT | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0600));
    if (p->lock < 0) {
        return errno;
    }

    /* Where there are no locks, a new directory is safe all the same, because nobody else can take it. */
    if (flock(p->lock, LOCK_EX | LOCK_NB) != 0 && (errno == EWOULDBLOCK || !is_new)) {
        return errno;
    }
    if (fstat(p->lock, &held) != 0 || fstatat(p->directory, LOCK_NAME, &named, AT_SYMLINK_NOFOLLOW) != 0) {
        return errno;
    }
    return held.st_ino == named.st_ino ? 0 : ENOENT;
}

static int create_held(struct partial *p, const char *directory, const char *dest, struct err *e)
{
    int error = 0;

    for (int attempt = 0; attempt < ATTEMPTS && (error == 0 || error == ENOENT); attempt++) {
        bool is_new = mkdir(directory, S_IRWXU) == 0;

        if (!is_new && errno != EEXIST) {
            return err_sys(e, errno, "cannot create %s", dest);
        }
        error = take_lock(p, directory, is_new);
        if (error == 0 && is_new) {
            return DUST_OK;
        }
        if (error == 0) {
            delete_held(p, directory);
            continue;
        }
        partial_leave(p);
        if (is_new && error != EWOULDBLOCK && error != ENOENT) {
            rmdir(directory);
            return err_sys(e, error, "cannot create %s", dest);
        }
    }
    if (error == EWOULDBLOCK) {
        return err_set(e, DUST_BUSY,
            "another backup, restore or recovery is writing %s. Wait for it, or choose another name", dest);
    }
    return err_sys(
        e, error != 0 ? error : ENOTEMPTY, "delete %s, or choose another name. dust cannot replace it", directory);
}

int partial_begin(struct partial *p, const char *dest, struct err *e)
{
    char *slash;
    int rv;

    p->directory = p->lock = -1;
    if (snprintf(p->result, sizeof p->result, "%s" PARTIAL_RESULT, dest) >= (int)sizeof p->result) {
        return err_set(e, DUST_TOOBIG, "the path %s is too long. Choose a shorter one", dest);
    }
    slash = cut_result(p);
    rv = create_held(p, p->result, dest, e);
    *slash = '/';
    return rv;
}

/* Not every file system has a rename that replaces nothing, nor links (FAT has none). Returns 0 or an errno. */
static int give_name(const char *result, const char *dest)
{
    struct stat st;

    if (renameat2(AT_FDCWD, result, AT_FDCWD, dest, RENAME_NOREPLACE) == 0) {
        return 0;
    }
    if (errno == EEXIST || lstat(result, &st) != 0) {
        return errno;
    }

    /* A directory can replace only an empty one. */
    return (S_ISDIR(st.st_mode) ? rename(result, dest) : link(result, dest)) == 0 ? 0 : errno;
}

int partial_publish(const struct partial *p, const char *dest, struct err *e)
{
    int error = give_name(p->result, dest);

    if (error == EEXIST || error == ENOTEMPTY) {
        return err_set(e, DUST_EXISTS, "%s already exists and will not be overwritten: choose another name", dest);
    }
    return error == 0 ? DUST_OK : err_sys(e, error, "cannot create %s", dest);
}

void partial_end(struct partial *p)
{
    char directory[sizeof p->result];

    /* Another thread may still be using p->result, if a signal is ending the command. */
    snprintf(directory, sizeof directory, "%.*s", (int)(strrchr(p->result, '/') - p->result), p->result);
    delete_held(p, directory);
}
