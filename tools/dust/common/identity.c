#include "tools/dust/common/identity.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#define PROC_PATH_SIZE 64

/* The ids that worked last. A program seldom has two users, and /proc/THREAD/status is slow to read. */
static _Atomic uid_t last_user;
static _Atomic gid_t last_group;

/* Of the four ids in a line, the last is the one for files. */
static unsigned last_id(const char *line)
{
    return (unsigned)strtoul(strrchr(line, '\t'), NULL, 10);
}

static void read_groups(char *list, struct identity *who)
{
    char *end;

    who->n_groups = 0;
    for (unsigned long id = strtoul(list, &end, 10); end != list; id = strtoul(list, &end, 10)) {
        if (who->n_groups < IDENTITY_GROUPS_MAX) {
            who->groups[who->n_groups++] = (gid_t)id;
        }
        list = end;
    }
}

/* Reads a thread's user, group and supplementary groups from its status in /proc. */
bool identity_read(pid_t thread, struct identity *who)
{
    char path[PROC_PATH_SIZE], *line = NULL;
    bool is_complete = false;
    size_t room = 0;
    FILE *status;

    who->user = (uid_t)-1;
    who->group = (gid_t)-1;
    snprintf(path, sizeof path, "/proc/%d/status", thread);
    status = fopen(path, "re");
    if (status == NULL) {
        return false;
    }
    while (!is_complete && getline(&line, &room, status) > 0) {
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
    fclose(status);
    return is_complete;
}

/* Opens a file with another user's ids. Only the ids for files change, so the other user cannot signal this thread
 * meanwhile. */
static int open_as(uid_t user, gid_t group, const char *path, int flags)
{
    long own_group = syscall(SYS_setfsgid, group);
    long own_user = syscall(SYS_setfsuid, user);
    int fd = open(path, flags | O_CLOEXEC);
    int error = errno;

    syscall(SYS_setfsuid, own_user);
    syscall(SYS_setfsgid, own_group);
    errno = error;
    return fd;
}

static bool is_denied(int fd)
{
    return fd < 0 && (errno == EACCES || errno == EPERM);
}

/* Opens an entry of a thread in /proc: first as this process's user, then with the ids that worked last, and then with
 * the thread's own. */
int identity_open_proc(pid_t thread, const char *name, int flags)
{
    char path[PROC_PATH_SIZE];
    struct identity who;
    int fd;

    snprintf(path, sizeof path, "/proc/%d/%s", thread, name);
    fd = open(path, flags | O_CLOEXEC);
    if (is_denied(fd)) {
        fd = open_as(last_user, last_group, path, flags);
    }
    if (!is_denied(fd) || !identity_read(thread, &who)) {
        return fd;
    }
    last_user = who.user;
    last_group = who.group;
    return open_as(who.user, who.group, path, flags);
}

/* Reads or sets a thread's limit on open files. If that is refused, it tries again with that thread's ids as the real
 * ones, which are what prlimit(2) compares. */
bool identity_limit_files(pid_t thread, const struct rlimit *limit, struct rlimit *before)
{
    uid_t own_user = getuid();
    gid_t own_group = getgid();
    struct identity who;
    bool is_done;

    if (prlimit(thread, RLIMIT_NOFILE, limit, before) == 0) {
        return true;
    }
    if (!identity_read(thread, &who)) {
        return false;
    }
    syscall(SYS_setresgid, who.group, -1, -1);
    syscall(SYS_setresuid, who.user, -1, -1);
    is_done = prlimit(thread, RLIMIT_NOFILE, limit, before) == 0;
    syscall(SYS_setresuid, own_user, -1, -1);
    syscall(SYS_setresgid, own_group, -1, -1);
    return is_done;
}

bool identity_assume(const struct identity *who)
{
    return syscall(SYS_setgroups, who->n_groups, who->groups) == 0 && syscall(SYS_setresgid, -1, who->group, -1) == 0 &&
           syscall(SYS_setresuid, -1, who->user, -1) == 0;
}
