/* The kernel decides, so that access control lists count. A thread of its own takes the caller's identity for that. The
 * calls are made directly, because the C library would change the identity of all threads. */
#include "tools/view/rights.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "vfs/util/thread.h"

#define GROUPS_MAX 1024
#define PROC_PATH_SIZE 64

struct identity {
    uid_t user;
    gid_t group;
    int n_groups;
    gid_t groups[GROUPS_MAX];
};

struct question {
    struct identity who;
    const char *path;
    bool is_allowed;
};

/* Of the four ids in a line, the last is the one for files. */
static unsigned last_id(const char *line)
{
    return (unsigned)strtoul(strrchr(line, '\t'), NULL, 10);
}

static void read_groups(char *list, struct identity *who)
{
    char *end;

    for (unsigned long id = strtoul(list, &end, 10); end != list; id = strtoul(list, &end, 10)) {
        if (who->n_groups < GROUPS_MAX) {
            who->groups[who->n_groups++] = (gid_t)id;
        }
        list = end;
    }
}

static bool read_identity(pid_t thread, struct identity *who)
{
    char path[PROC_PATH_SIZE], *line = NULL;
    bool is_complete = false;
    size_t room = 0;
    FILE *status;

    snprintf(path, sizeof path, "/proc/%d/status", thread);
    status = fopen(path, "re");
    while (status != NULL && !is_complete && getline(&line, &room, status) > 0) {
        if (strncmp(line, "Uid:\t", strlen("Uid:\t")) == 0) {
            who->user = last_id(line);
        } else if (strncmp(line, "Gid:\t", strlen("Gid:\t")) == 0) {
            who->group = last_id(line);
        } else if (strncmp(line, "Groups:", strlen("Groups:")) == 0) {
            read_groups(line + strlen("Groups:"), who);
            is_complete = true;
        }
    }
    free(line);
    if (status != NULL) {
        fclose(status);
    }
    return is_complete;
}

static bool has_access(const char *path, int mode)
{
    return faccessat(AT_FDCWD, path, mode, AT_EACCESS) == 0;
}

static void *ask(void *arg)
{
    struct question *q = arg;
    char directory[PATH_MAX];

    snprintf(directory, sizeof directory, "%s", q->path);
    q->is_allowed =
        syscall(SYS_setgroups, q->who.n_groups, q->who.groups) == 0 &&
        syscall(SYS_setresgid, -1, q->who.group, -1) == 0 && syscall(SYS_setresuid, -1, q->who.user, -1) == 0 &&
        (has_access(q->path, R_OK | W_OK) || (errno == ENOENT && has_access(dirname(directory), W_OK | X_OK)));
    return NULL;
}

static bool has_same_root(pid_t thread)
{
    char path[PROC_PATH_SIZE];
    struct stat theirs, own;

    snprintf(path, sizeof path, "/proc/%d/root", thread);
    return stat(path, &theirs) == 0 && stat("/", &own) == 0 && theirs.st_dev == own.st_dev &&
           theirs.st_ino == own.st_ino;
}

bool caller_may_write(const struct caller *c, const char *path)
{
    struct question q = {.path = path};
    pthread_t thread;

    if (!has_same_root(c->thread) || !read_identity(c->thread, &q.who)) {
        return false;
    }
    if (q.who.user == geteuid()) {
        return true;
    }
    return thread_begin(&thread, ask, &q) == 0 && pthread_join(thread, NULL) == 0 && q.is_allowed;
}
