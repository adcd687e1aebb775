#include "tools/dust/cli/directory.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/util/folder.h"
#include "raft/identity/database_name.h"
#include "raft/identity/label.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "vfs/paths/patterns.h"

#define LINKS_MAX 8U /* within one another */

void directory_make_parents(const char *path)
{
    char directory[REAL_PATH_SIZE];
    struct stat above = {.st_uid = 0};

    snprintf(directory, sizeof directory, "%s", path);
    for (char *slash = directory; (slash = strchr(slash + 1, '/')) != NULL; *slash = '/') {
        *slash = '\0';
        if (stat(directory, &above) != 0 && mkdir(directory, 0777) == 0 && geteuid() == 0) {
            (void)!lchown(directory, above.st_uid, above.st_gid);
        }
    }
}

void directory_create_for_owner(const char *path)
{
    char parent[REAL_PATH_SIZE + 1];
    struct stat st;
    int fd;

    snprintf(parent, sizeof parent, "%.*s.", (int)(patterns_file_name(path) - path), path);
    if (geteuid() != 0 || stat(parent, &st) != 0 || st.st_uid == 0) {
        return;
    }
    fd = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0644);
    if (fd >= 0) {
        (void)!fchown(fd, st.st_uid, st.st_gid);
        close(fd);
    }
}

/* Opens an entry without following it. Under root, a new directory gets the owner of the one that it is in. */
static int open_entry(int at, const char *name, bool may_create)
{
    struct stat above;
    bool is_new = may_create && fstat(at, &above) == 0 && mkdirat(at, name, ACCESSPERMS) == 0;
    int fd = openat(at, name, O_PATH | O_NOFOLLOW | O_CLOEXEC | (is_new ? O_DIRECTORY : 0));

    if (fd >= 0 && is_new && geteuid() == 0) {
        (void)!fchownat(fd, "", above.st_uid, above.st_gid, AT_EMPTY_PATH);
    }
    return fd;
}

/* Moves the descriptor `at` along the path, one name at a time, so that no link can be put in the way after its check. */
static int walk(int at, char *path, bool may_create, unsigned n_links, struct err *e)
{
    char *rest = path;
    const char *name = path[0] == '/' ? "/" : ".";
    int rv = DUST_OK;

    for (; rv == DUST_OK && name != NULL; name = strtok_r(rest, "/", &rest)) {
        int fd = open_entry(at, name, may_create && (rest == NULL || rest[0] == '\0'));
        char target[PATH_MAX] = "";
        struct stat st;

        if (fd < 0) {
            return err_set(e, DUST_IO, "%s: %s", name, strerror(errno));
        }
        if (readlinkat(fd, "", target, sizeof target - 1) < 0) {
            dup3(fd, at, O_CLOEXEC);
        } else if (geteuid() == 0 && (fstat(fd, &st) != 0 || st.st_uid != 0)) {
            rv = err_set(e, DUST_REFUSED,
                "%s is another user's symbolic link, which root does not follow. Remove it, or name its target", name);
        } else if (n_links == LINKS_MAX) {
            rv = err_sys(e, ELOOP, "%s", name);
        } else {
            rv = walk(at, target, false, n_links + 1, e);
        }
        close(fd);
    }
    return rv;
}

int directory_open_trusted(const char *path, bool may_create, int *fd, struct err *e)
{
    char copy[PATH_MAX];
    int rv;

    snprintf(copy, sizeof copy, "%s", path);
    *fd = open(path[0] == '/' ? "/" : ".", O_PATH | O_CLOEXEC);
    if (*fd < 0) {
        return err_sys(e, errno, "cannot open %s", path);
    }
    rv = walk(*fd, copy, may_create, 0, e);
    if (rv != DUST_OK) {
        close(*fd);
    }
    return rv;
}

int directory_check_links(const char *path)
{
    struct err e;
    int fd, rv = directory_open_trusted(path, false, &fd, &e);

    if (rv == DUST_OK) {
        close(fd);
    }
    return rv == DUST_REFUSED ? complain(EXIT_FAILED, "cannot write to %s: %s", path, e.text) : EXIT_OK;
}

/* Logs a remedy if the directory of `path` is missing, read-only or not writable for this user. */
void directory_explain_access(const char *path)
{
    int n = (int)(patterns_file_name(path) - path);
    unsigned user = (unsigned)geteuid();
    char dir[REAL_PATH_SIZE];

    /* The directory is the path without its last slash and name; it is "/" or "." if that leaves nothing. */
    snprintf(dir, sizeof dir, "%.*s", n > 1 ? n - 1 : 1, n > 0 ? path : ".");
    if (faccessat(AT_FDCWD, dir, W_OK, AT_EACCESS) == 0) {
        return;
    }
    if (errno == ENOENT) {
        log_notice("the directory %s does not exist. Create it for user %u, or mount a volume there", dir, user);
    } else if (errno == EROFS) {
        log_notice("%s is on a read-only file system. Mount a writable volume there", dir);
    } else if (errno == EACCES) {
        log_notice(
            "user %u may not write to %s. Run as its owner or, if it is meant for this user, run `chown -R %u %s` as "
            "root",
            user, dir, user, dir);
    }
}

static int refuse_part(const char *dir, const char *first)
{
    return complain(EXIT_FAILED, "%s is part of a member further up. Use %.*s instead", dir,
        (int)(patterns_file_name(first) - first), first);
}

/* Makes the only member in `dir` that directory's member, with a symbolic link. `path` is DIR/.member, and `first` is
 * that member's first database. */
static int adopt(const char *dir, const char *path, const char *first)
{
    char real[REAL_PATH_SIZE];
    const char *link = real_path(path, real);
    size_t n = (size_t)(patterns_file_name(link) - link);
    struct err e;

    if (strncmp(first, link, n) != 0) {
        return refuse_part(dir, first);
    }

    /* The link is relative, so that the directory can be moved. Another process may have just made it. */
    if (symlink(first + n, path) != 0 && !is_member(path)) {
        return complain(EXIT_FAILED,
            "cannot create the link %s: %s. Check the directory's permissions, and what has "
            "that name",
            path, strerror(errno));
    }
    return folder_flush_parent(path, &e) == DUST_OK ? EXIT_OK : complain(EXIT_FAILED, "%s", e.text);
}

/* Works out which database to open for the command's argument, which may be a file or a directory. */
int directory_prepare(const struct request *r, char *path)
{
    const char *dir = r->args[0];
    char first[REAL_PATH_SIZE];
    unsigned n;

    if (!names_directory(dir)) {
        snprintf(path, REAL_PATH_SIZE, "%s", label_exists(real_path(dir, first)) ? first_database(dir, first) : dir);
        return EXIT_OK;
    }
    snprintf(path, REAL_PATH_SIZE, "%s%s" DIRECTORY_MEMBER, dir, dir[strlen(dir) - 1] == '/' ? "" : "/");
    if (is_member(path)) {
        return EXIT_OK;
    }

    /* The directory is no member itself yet. What it may become depends on the members in it and above it. */
    n = members_in_directory(dir, first);
    if (n == 1 && r->command->id == COMMAND_SERVE) {
        return adopt(dir, path, first);
    }
    if (n == 1) {
        return complain(EXIT_FAILED, "%s already has a member, %s. To run it, use `dust serve %s`", dir, first, dir);
    }
    if (n == 0 && directory_member_above(path, first)) {
        return refuse_part(dir, first);
    }
    if (n > 1 && r->bind == NULL) {
        return complain(EXIT_FAILED,
            "%s has members of several clusters. To merge them, run `dust leave` on all but one, on each machine. Keep "
            "those files on only one machine, and serve the directory again",
            dir);
    }
    if (r->bind != NULL) {
        directory_make_parents(path);
    }
    return EXIT_OK;
}
