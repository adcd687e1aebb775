#include "tools/dust/run/view/links.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <linux/openat2.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "vfs/paths/patterns.h"
#include "vfs/util/fd.h"

#define LINKS_MAX 40 /* as in the kernel */
#define PROC_PATH_SIZE 64

/* Returns false if the path surely does not end in a link that matters. Every open that is trapped pays for this, so it
 * makes one system call. */
static bool may_be_link(const struct caller *c, int dirfd, const char *path)
{
    char through[PATH_IN_PROC_SIZE];

    if (fnmatch("lib*.so.[0-9]*", patterns_file_name(path), 0) == 0) {
        return false; /* the dynamic linker tries dozens of these for each new process */
    }
    if (strstr(path, "/fd/") != NULL) {
        return true; /* see read_link */
    }
    return readlink(caller_path_in_proc(c, dirfd, path, through), &(char){0}, 1) > 0 || errno == EACCES;
}

/* Reads the target of a link that the caller's path names. A path through /proc/self, such as /dev/fd/5, resolves to
 * this process's descriptor, but means the caller's. */
static bool read_link(const struct caller *c, int dirfd, const char *path, char target[PATH_MAX])
{
    char link[PATH_MAX], own[PROC_PATH_SIZE];
    int own_length = snprintf(own, sizeof own, "/proc/%d/", getpid());

    snprintf(link, sizeof link, "%s", path);
    if (!caller_resolve(c, dirfd, link)) {
        return false;
    }
    if (strncmp(link, own, (size_t)own_length) == 0) {
        snprintf(link, sizeof link, "/proc/%d/fd/%s", c->thread, patterns_file_name(path));
    }
    return symlink_read(link, target, PATH_MAX);
}

bool links_follow(const struct caller *c, int dirfd, char path[PATH_MAX])
{
    char target[PATH_MAX];
    int n = 0;

    while (n < LINKS_MAX && may_be_link(c, dirfd, path) && read_link(c, dirfd, path, target)) {
        size_t kept = target[0] == '/' ? 0 : (size_t)(patterns_file_name(path) - path);

        if (kept + strlen(target) >= PATH_MAX) {
            break;
        }
        memcpy(path + kept, target, strlen(target) + 1);
        n++;
    }
    return n != 0;
}

static bool name_restricted(int base, const char *path, struct open_how how, char out[PATH_MAX])
{
    int fd = (int)syscall(SYS_openat2, base, path, &how, sizeof how);
    bool is_named = fd >= 0 && descriptor_path(fd, out);

    fd_close(fd);
    return is_named;
}

/* For a file that the open may create. */
static bool name_missing(int base, const char *path, struct open_how how, char out[PATH_MAX])
{
    const char *name = patterns_file_name(path);
    char directory[PATH_MAX + 1];
    size_t n;

    snprintf(directory, sizeof directory, "%.*s.", (int)(name - path), path);
    if (!name_restricted(base, directory, how, out)) {
        return false;
    }
    n = strcmp(out, "/") != 0 ? strlen(out) : 0;
    return n + (size_t)snprintf(out + n, PATH_MAX - n, "/%s", name) < PATH_MAX;
}

/* Finds the path that the caller's openat2 would reach, by making the same call with O_PATH and the same
 * restrictions. */
bool links_resolve_restricted(const struct caller *c, int dirfd, char path[PATH_MAX], int flags, uint64_t resolve)
{
    struct open_how how = {.flags = O_PATH | O_CLOEXEC, .resolve = resolve | RESOLVE_NO_MAGICLINKS};
    bool starts_at_root = path[0] == '/' && (resolve & (RESOLVE_BENEATH | RESOLVE_IN_ROOT)) == 0;
    int base = caller_open_base(c, dirfd, starts_at_root);
    char real[PATH_MAX];
    bool is_named;

    if (base < 0) {
        return false;
    }

    /* An absolute path starts at the caller's root directory, which need not be this process's. */
    if (starts_at_root) {
        how.resolve |= RESOLVE_IN_ROOT;
    }
    if ((flags & (O_NOFOLLOW | O_EXCL)) != 0) {
        how.flags |= O_NOFOLLOW;
    }
    is_named = name_restricted(base, path, how, real) || (errno == ENOENT && name_missing(base, path, how, real));
    close(base);
    if (is_named) {
        memcpy(path, real, strlen(real) + 1);
    }
    return is_named;
}
