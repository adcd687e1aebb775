#include "tools/view/caller.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/seccomp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/resource.h>
#include <sys/uio.h>
#include <unistd.h>

#define SMALLEST_PAGE 4096U
#define PROC_PATH_SIZE 64

bool caller_receive(struct caller *c, int listener)
{
    struct seccomp_notif n = {0};

    if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &n) != 0) {
        return false;
    }
    *c = (struct caller){.listener = listener, .id = n.id, .thread = (pid_t)n.pid, .call = n.data.nr};
    memcpy(c->args, n.data.args, sizeof c->args);
    return true;
}

void caller_answer(const struct caller *c, int64_t answer)
{
    struct seccomp_notif_resp r = {.id = c->id};

    if (answer == ANSWER_PASS) {
        r.flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE;
    } else if (answer < 0) {
        r.error = (int32_t)answer;
    } else {
        r.val = answer;
    }
    ioctl(c->listener, SECCOMP_IOCTL_NOTIF_SEND, &r);
}

static bool is_waiting(const struct caller *c)
{
    return ioctl(c->listener, SECCOMP_IOCTL_NOTIF_ID_VALID, &c->id) == 0;
}

/* ---- memory ---- */

static struct iovec remote(uint64_t address, size_t n)
{
    struct iovec there = {.iov_len = n};

    memcpy((void *)&there.iov_base, &address, sizeof there.iov_base);
    return there;
}

static bool copied(ssize_t done, size_t n)
{
    errno = done < 0 ? errno : EFAULT;
    return done == (ssize_t)n;
}

bool caller_read(const struct caller *c, uint64_t address, void *out, size_t n)
{
    struct iovec here = {out, n}, there = remote(address, n);

    return copied(process_vm_readv(c->thread, &here, 1, &there, 1, 0), n) && is_waiting(c);
}

bool caller_write(const struct caller *c, uint64_t address, const void *bytes, size_t n)
{
    struct iovec here = {(void *)bytes, n}, there = remote(address, n);

    return is_waiting(c) && copied(process_vm_writev(c->thread, &here, 1, &there, 1, 0), n);
}

/* The text may end just before a page that is not mapped. */
bool caller_read_text(const struct caller *c, uint64_t address, char out[PATH_MAX])
{
    for (size_t have = 0; have < PATH_MAX;) {
        size_t part = SMALLEST_PAGE - (address + have) % SMALLEST_PAGE;

        part = part < PATH_MAX - have ? part : PATH_MAX - have;
        if (!caller_read(c, address + have, out + have, part)) {
            return false;
        }
        if (memchr(out + have, '\0', part) != NULL) {
            return true;
        }
        have += part;
    }
    errno = ENAMETOOLONG;
    return false;
}

/* ---- files ---- */

bool caller_resolve(const struct caller *c, int dirfd, char path[PATH_MAX])
{
    char start[PROC_PATH_SIZE] = "", directory[PATH_MAX + PROC_PATH_SIZE], real[PATH_MAX], name[NAME_MAX + 1];
    const char *slash = strrchr(path, '/');
    int length = slash != NULL ? (int)(slash + 1 - path) : 0;

    if (path[0] != '/' && dirfd == AT_FDCWD) {
        snprintf(start, sizeof start, "/proc/%d/cwd/", c->thread);
    } else if (path[0] != '/') {
        snprintf(start, sizeof start, "/proc/%d/fd/%d/", c->thread, dirfd);
    }
    snprintf(directory, sizeof directory, "%s%.*s", start, length, path);
    return snprintf(name, sizeof name, "%s", path + length) <= NAME_MAX && realpath(directory, real) != NULL &&
           snprintf(path, PATH_MAX, "%s/%s", strcmp(real, "/") != 0 ? real : "", name) < PATH_MAX;
}

bool caller_stat(const struct caller *c, int fd, struct stat *out)
{
    char path[PROC_PATH_SIZE];

    snprintf(path, sizeof path, "/proc/%d/fd/%d", c->thread, fd);
    return stat(path, out) == 0;
}

bool caller_offset(const struct caller *c, int fd, uint64_t *out)
{
    char text[PROC_PATH_SIZE];
    ssize_t n;
    int info;

    snprintf(text, sizeof text, "/proc/%d/fdinfo/%d", c->thread, fd);
    info = open(text, O_RDONLY | O_CLOEXEC);
    if (info < 0) {
        return false;
    }
    n = read(info, text, sizeof text - 1);
    close(info);
    text[n > 0 ? n : 0] = '\0';
    *out = strtoull(text + strcspn(text, "\t"), NULL, 10);
    return strncmp(text, "pos:", 4) == 0;
}

bool caller_has_lock(const struct caller *c, int fd)
{
    char text[PROC_PATH_SIZE];
    bool has_lock = false;
    FILE *info;

    snprintf(text, sizeof text, "/proc/%d/fdinfo/%d", c->thread, fd);
    info = fopen(text, "re");
    if (info == NULL) {
        return false;
    }
    while (!has_lock && fgets(text, sizeof text, info) != NULL) {
        has_lock = strncmp(text, "lock:", 5) == 0;
    }
    fclose(info);
    return has_lock;
}

static int64_t add_descriptor(const struct caller *c, int own, int fd, bool closes_on_exec)
{
    struct seccomp_notif_addfd add = {.id = c->id,
        .flags = fd >= 0 ? SECCOMP_ADDFD_FLAG_SETFD : 0,
        .srcfd = (uint32_t)own,
        .newfd = fd >= 0 ? (uint32_t)fd : 0,
        .newfd_flags = closes_on_exec ? O_CLOEXEC : 0};
    int added = ioctl(c->listener, SECCOMP_IOCTL_NOTIF_ADDFD, &add);

    return added >= 0 ? added : -errno;
}

/* The ranges may lie above the caller's soft limit on open files, which only matters when a descriptor is made. */
static int64_t add_high_descriptor(const struct caller *c, int own, int fd, bool closes_on_exec)
{
    int64_t answer = add_descriptor(c, own, fd, closes_on_exec);
    struct rlimit limit;

    if (answer == -EBADF && prlimit(c->thread, RLIMIT_NOFILE, NULL, &limit) == 0 &&
        prlimit(c->thread, RLIMIT_NOFILE, &(struct rlimit){limit.rlim_max, limit.rlim_max}, NULL) == 0) {
        answer = add_descriptor(c, own, fd, closes_on_exec);
        prlimit(c->thread, RLIMIT_NOFILE, &limit, NULL);
    }
    return answer == -EBADF ? -EMFILE : answer;
}

/* The kernel would silently replace a descriptor that is in use. The program's own come from below. */
int64_t caller_give(const struct caller *c, int own, int first, int count, bool closes_on_exec)
{
    struct stat st;

    if (count == 0) {
        return add_descriptor(c, own, -1, closes_on_exec);
    }
    for (int fd = first + count - 1; fd >= first; fd--) {
        if (!caller_stat(c, fd, &st) && errno == ENOENT) {
            return add_high_descriptor(c, own, fd, closes_on_exec);
        }
    }
    return -EMFILE;
}

bool caller_replace(const struct caller *c, int own, int fd)
{
    return add_high_descriptor(c, own, fd, true) == fd;
}

bool caller_has_dust(const struct caller *c)
{
    char path[PROC_PATH_SIZE], *line = NULL;
    bool is_found = false;
    size_t room = 0;
    FILE *maps;

    snprintf(path, sizeof path, "/proc/%d/maps", c->thread);
    maps = fopen(path, "re");
    while (maps != NULL && !is_found && getline(&line, &room, maps) > 0) {
        is_found = strstr(line, "/libdust.so") != NULL;
    }
    free(line);
    if (maps != NULL) {
        fclose(maps);
    }
    return is_found;
}
