/* The kernel decides, so that access control lists count. A thread of its own takes the caller's identity for that. */
#include "tools/dust/run/view/rights.h"

#include <fcntl.h>
#include <libgen.h>
#include <sched.h>
#include <stdio.h>
#include <unistd.h>

#include "tools/dust/common/identity.h"
#include "tools/dust/run/database_file/handover.h"
#include "vfs/util/thread.h"

struct question {
    struct identity who;
    const char *path;
    int by_file; /* the access to the file that is enough; 0: none is */
    bool by_directory, is_allowed;
};

static const char *directory_of(const char *path, char room[PATH_MAX])
{
    snprintf(room, PATH_MAX, "%s", path);
    return dirname(room);
}

static bool has_access(const char *path, int mode)
{
    return faccessat(AT_FDCWD, path, mode, AT_EACCESS) == 0;
}

static void *ask(void *arg)
{
    struct question *q = arg;
    char room[PATH_MAX];

    if (identity_assume(&q->who)) {
        q->is_allowed = (q->by_file != 0 && has_access(q->path, q->by_file)) ||
                        (q->by_directory && has_access(directory_of(q->path, room), W_OK | X_OK));
    }
    return NULL;
}

/* Asks the kernel whether the caller's user has the access that `q` describes. */
static bool is_allowed(const struct caller *c, struct question q)
{
    pthread_t thread;

    if (!identity_read(c->thread, &q.who)) {
        return false;
    }
    if (q.who.user == geteuid()) {
        return true;
    }

    /* The program may have just changed the owner of its files, which has to be passed on before the check. */
    handover_if_changed();
    return thread_begin(&thread, ask, &q) == 0 && pthread_join(thread, NULL) == 0 && q.is_allowed;
}

bool caller_may_write(const struct caller *c, const char *path, bool is_new)
{
    return is_allowed(c, (struct question){.path = path, .by_file = R_OK | W_OK, .by_directory = is_new});
}

bool caller_may_read(const struct caller *c, const char *path)
{
    return is_allowed(c, (struct question){.path = path, .by_file = R_OK});
}

bool caller_may_change_directory(const struct caller *c, const char *path)
{
    return is_allowed(c, (struct question){.path = path, .by_directory = true});
}

/* Gives a file that this process has created for the caller to the caller's user, as if that had created it. */
void caller_take_ownership(const struct caller *c, const char *path)
{
    struct stat file, directory;
    char room[PATH_MAX];
    struct identity who;
    int fd;

    if (!identity_read(c->thread, &who) || who.user == geteuid() || stat(directory_of(path, room), &directory) != 0) {
        return;
    }

    /* The caller may write to the directory, so it could have put a link to another file there. */
    fd = open(path, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) {
        return;
    }
    if (fstat(fd, &file) == 0 && S_ISREG(file.st_mode) && file.st_nlink == 1) {
        (void)!fchownat(
            fd, "", who.user, (directory.st_mode & S_ISGID) != 0 ? directory.st_gid : who.group, AT_EMPTY_PATH);
    }
    close(fd);
}

struct opening {
    struct identity who;
    const char *path;
    int flags, fd;
    mode_t mode, mask;
};

static void *open_as_caller(void *arg)
{
    struct opening *o = arg;

    if (unshare(CLONE_FS) == 0) { /* this thread gets a umask of its own. A sandbox may forbid that */
        umask(o->mask);
    }
    if (o->who.user == geteuid() || identity_assume(&o->who)) {
        o->fd = open(o->path, o->flags, o->mode & ~o->mask);
    }
    return NULL;
}

int caller_open_file(const struct caller *c, const char *path, int flags, mode_t mode)
{
    struct opening o = {.path = path, .flags = flags, .fd = -1, .mode = mode, .mask = caller_umask(c)};
    pthread_t thread;

    if (identity_read(c->thread, &o.who) && thread_begin(&thread, open_as_caller, &o) == 0) {
        pthread_join(thread, NULL);
    }
    return o.fd;
}
