#include "tools/dust/run/view/caller.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/uio.h>
#include <unistd.h>

#include "tools/dust/common/identity.h"
#include "tools/dust/run/view/filter.h"
#include "vfs/paths/untrapped.h"
#include "vfs/util/fd.h"

#define EXTENSION_NAME "/libdust.so"
#define IMAGES_KEPT 64U
#define STATUS_BYTES 2048
#define STAT_BYTES 768
#define STAT_CODE_START 26 /* the number of that field in /proc/PID/stat */

#define SMALLEST_PAGE 4096U
#define USUAL_PATH_BYTES 256U
#define PROC_PATH_SIZE 64

bool caller_receive(struct caller *c, int listener)
{
    struct seccomp_notif n = {0};

    if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &n) != 0) {
        return false;
    }
    *c = (struct caller){.listener = listener, .id = n.id, .thread = (pid_t)n.pid, .call = n.data.nr};
    memcpy(c->args, n.data.args, sizeof c->args);
    c->is_32_bit = filter_translate(n.data.arch, &c->call);
    for (size_t i = 0; c->is_32_bit && i < sizeof c->args / sizeof c->args[0]; i++) {
        c->args[i] &= UINT32_MAX;
    }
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

bool caller_is_waiting(const struct caller *c)
{
    return ioctl(c->listener, SECCOMP_IOCTL_NOTIF_ID_VALID, &c->id) == 0;
}

/* ---- memory ---- */

/* Closes it, and keeps errno. */
static void close_quietly(int fd)
{
    int error = errno;

    close(fd);
    errno = error;
}

/* Copies through /proc/THREAD/mem. That is slower than process_vm_readv, but needs only the other user's ids for
 * files. */
static ssize_t copy_through_proc(const struct caller *c, uint64_t address, void *here, size_t n, bool writes)
{
    int fd = identity_open_proc(c->thread, "mem", writes ? O_WRONLY : O_RDONLY);
    ssize_t done;

    if (fd < 0) {
        return -1;
    }
    done = writes ? pwrite(fd, here, n, (off_t)address) : pread(fd, here, n, (off_t)address);
    close(fd);
    return done < 0 ? 0 : done;
}

/* Copies n bytes from or to the caller's memory. Returns false, with errno, unless all were copied. */
static bool copy(const struct caller *c, uint64_t address, void *here, size_t n, bool writes)
{
    struct iovec local = {here, n}, remote = {.iov_len = n};
    ssize_t done;

    memcpy((void *)&remote.iov_base, &address, sizeof remote.iov_base);
    done = writes ? process_vm_writev(c->thread, &local, 1, &remote, 1, 0)
                  : process_vm_readv(c->thread, &local, 1, &remote, 1, 0);
    if (done < 0 && errno == EPERM) {
        done = copy_through_proc(c, address, here, n, writes);
    }
    if (done >= 0 && done != (ssize_t)n) {
        errno = EFAULT;
    }
    return done == (ssize_t)n;
}

bool caller_read(const struct caller *c, uint64_t address, void *out, size_t n)
{
    return copy(c, address, out, n, false) && caller_is_waiting(c);
}

bool caller_write(const struct caller *c, uint64_t address, const void *bytes, size_t n)
{
    return caller_is_waiting(c) && copy(c, address, (void *)bytes, n, true);
}

/* Reads a string from the caller's memory, without crossing a page in any one read. The text may end just before a page
 * that is not mapped. */
bool caller_read_text(const struct caller *c, uint64_t address, char out[PATH_MAX])
{
    for (size_t have = 0; have < PATH_MAX;) {
        size_t part = SMALLEST_PAGE - (address + have) % SMALLEST_PAGE;

        part = part < PATH_MAX - have ? part : PATH_MAX - have;

        /* Most paths are short, so the first read is too. */
        part = have == 0 && part > USUAL_PATH_BYTES ? USUAL_PATH_BYTES : part;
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

int caller_open_descriptor(const struct caller *c, int fd, int flags)
{
    char name[PROC_PATH_SIZE];

    snprintf(name, sizeof name, "fd/%d", fd);
    return identity_open_proc(c->thread, name, flags);
}

int caller_open_base(const struct caller *c, int dirfd, bool is_absolute)
{
    if (!is_absolute && dirfd != AT_FDCWD) {
        return caller_open_descriptor(c, dirfd, O_PATH | O_DIRECTORY);
    }
    return identity_open_proc(c->thread, is_absolute ? "root" : "cwd", O_PATH | O_DIRECTORY);
}

const char *caller_path_in_proc(const struct caller *c, int dirfd, const char *path, char out[PATH_IN_PROC_SIZE])
{
    if (path[0] == '/') {
        snprintf(out, PATH_IN_PROC_SIZE, "/proc/%d/root%s", c->thread, path);
    } else if (dirfd == AT_FDCWD) {
        snprintf(out, PATH_IN_PROC_SIZE, "/proc/%d/cwd/%s", c->thread, path);
    } else {
        snprintf(out, PATH_IN_PROC_SIZE, "/proc/%d/fd/%d/%s", c->thread, dirfd, path);
    }
    return out;
}

/* The directory in which the caller's path ends. `length` is that of its directories, with the last slash. */
static int open_directory(const struct caller *c, int dirfd, const char *path, int length)
{
    int base = caller_open_base(c, dirfd, path[0] == '/'), directory;
    char relative[PATH_MAX + 4];

    if (base < 0) {
        return -1;
    }
    snprintf(relative, sizeof relative, "./%.*s", length, path);
    directory = openat(base, relative, O_PATH | O_DIRECTORY | O_CLOEXEC);
    close_quietly(base);
    return directory;
}

/* Finds the path of one of this process's descriptors, and checks that it leads to the same file. Below another root
 * directory or in another mount namespace, a path may lead elsewhere. */
bool descriptor_path(int fd, char out[PATH_MAX])
{
    struct stat theirs, own;

    if (!symlink_read(FD_LINK(fd), out, PATH_MAX) || fstat(fd, &theirs) != 0) {
        return false;
    }

    /* The link's text counts only if it leads this process to the same file. */
    if (stat(out, &own) != 0 || own.st_dev != theirs.st_dev || own.st_ino != theirs.st_ino) {
        errno = theirs.st_nlink == 0 ? ENOENT : EXDEV;
        return false;
    }
    return true;
}

/* Reads from /proc the path of a descriptor of the caller's, without checking that it still leads to the file. */
bool caller_path_of(const struct caller *c, int fd, char out[PATH_MAX])
{
    int own = caller_open_descriptor(c, fd, O_PATH);
    bool is_read = own >= 0 && symlink_read(FD_LINK(own), out, PATH_MAX);

    fd_close(own);
    return is_read;
}

/* Rewrites a path of the caller's as an absolute one of this process, by opening its directory from where the caller
 * would. */
bool caller_resolve(const struct caller *c, int dirfd, char path[PATH_MAX])
{
    const char *slash = strrchr(path, '/'), *name = slash != NULL ? slash + 1 : path;
    int directory = open_directory(c, dirfd, path, (int)(name - path));
    char real[PATH_MAX];
    size_t length;
    bool is_named;

    if (directory < 0) {
        return false;
    }
    is_named = descriptor_path(directory, real);
    close_quietly(directory);
    if (!is_named) {
        return false;
    }

    /* Only the directory is resolved, because the file itself need not exist. */
    length = strcmp(real, "/") != 0 ? strlen(real) : 0;
    if (length + 1 + strlen(name) >= PATH_MAX) {
        errno = ENAMETOOLONG;
        return false;
    }
    memmove(path + length + 1, name, strlen(name) + 1);
    memcpy(path, real, length);
    path[length] = '/';
    return true;
}

/* Gets the status of the file behind a descriptor of the caller's, through /proc. */
bool caller_stat(const struct caller *c, int fd, struct stat *out)
{
    char path[PROC_PATH_SIZE];
    bool is_known;
    int file;

    snprintf(path, sizeof path, "/proc/%d/fd/%d", c->thread, fd);
    if (stat(path, out) == 0) {
        return true;
    }
    if (errno != EACCES) {
        return false;
    }

    /* The caller may have changed its user, and this open is then made as that user. */
    file = caller_open_descriptor(c, fd, O_PATH); /* closing such a descriptor releases no locks */
    if (file < 0) {
        return false;
    }
    is_known = fstat(file, out) == 0;
    close_quietly(file);
    return is_known;
}

/* Returns the first line of /proc/THREAD/NAME that contains the text, to be freed; or NULL. */
static char *find_line(const struct caller *c, const char *name, const char *text)
{
    int fd = identity_open_proc(c->thread, name, O_RDONLY);
    FILE *file = fd >= 0 ? fdopen(fd, "r") : NULL;
    char *line = NULL;
    size_t room = 0;

    if (file == NULL) {
        if (fd >= 0) {
            close_quietly(fd);
        }
        return NULL;
    }
    while (getline(&line, &room, file) > 0) {
        if (strstr(line, text) != NULL) {
            fclose(file);
            return line;
        }
    }
    free(line);
    fclose(file);
    errno = ENODATA;
    return NULL;
}

static char *find_descriptor_line(const struct caller *c, int fd, const char *text)
{
    char name[PROC_PATH_SIZE];

    snprintf(name, sizeof name, "fdinfo/%d", fd);
    return find_line(c, name, text);
}

bool caller_offset(const struct caller *c, int fd, uint64_t *out)
{
    char *line = find_descriptor_line(c, fd, "pos:");

    if (line == NULL) {
        return false;
    }
    *out = strtoull(line + strlen("pos:"), NULL, 10);
    free(line);
    return true;
}

bool caller_has_lock(const struct caller *c, int fd)
{
    char *line = find_descriptor_line(c, fd, "lock:");
    bool has_lock = line != NULL;

    free(line);
    return has_lock;
}

int caller_flags(const struct caller *c, int fd)
{
    char *line = find_descriptor_line(c, fd, "flags:");
    int flags = line != NULL ? (int)strtol(line + strlen("flags:"), NULL, 8) : -1;

    free(line);
    return flags;
}

bool caller_may_write_through(const struct caller *c, int fd)
{
    return (caller_flags(c, fd) & O_ACCMODE) != O_RDONLY;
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

/* The caller wakes to add the descriptor, which fails for this number. When it sleeps again, only a fatal signal wakes it. */
void caller_hold(const struct caller *c)
{
    add_descriptor(c, c->listener, INT_MAX, true);
}

/* The number may lie above the caller's soft limit on open files, which only matters when a descriptor is made. */
int64_t caller_give(const struct caller *c, int own, int fd, bool closes_on_exec)
{
    int64_t answer = add_descriptor(c, own, fd, closes_on_exec);
    struct rlimit limit;

    /* Raise that limit for just this call. */
    if (answer == -EBADF && fd >= 0 && identity_limit_files(c->thread, NULL, &limit) &&
        identity_limit_files(c->thread, &(struct rlimit){limit.rlim_max, limit.rlim_max}, NULL)) {
        answer = add_descriptor(c, own, fd, closes_on_exec);
        identity_limit_files(c->thread, &limit, NULL);
    }
    return answer == -EBADF ? -EMFILE : answer;
}

pid_t caller_process(const struct caller *c)
{
    char *line = find_line(c, "status", "Tgid:\t");
    pid_t process = line != NULL ? (pid_t)strtol(strrchr(line, '\t'), NULL, 10) : 0;

    free(line);
    return process;
}

static bool has_mapped(const struct caller *c, const char *name)
{
    char *line = find_line(c, "maps", name);
    bool is_mapped = line != NULL;

    free(line);
    return is_mapped;
}

static void read_start(const struct caller *c, const char *name, char *out, size_t n)
{
    int fd = identity_open_proc(c->thread, name, O_RDONLY);

    if (fd >= 0) {
        (void)!read(fd, out, n);
        close(fd);
    }
}

/* What tells a process's set of libraries from any other. A new library changes their size, and an exec moves the code
 * and the stack. */
struct image {
    unsigned long long process, library_kb, code_start, code_end, stack_start;
};

static bool read_image(const struct caller *c, struct image *out)
{
    char status[STATUS_BYTES] = "", stat[STAT_BYTES] = "";
    const char *process, *libraries;
    char *field;

    read_start(c, "status", status, sizeof status - 1);
    read_start(c, "stat", stat, sizeof stat - 1);
    process = strstr(status, "\nTgid:");
    libraries = strstr(status, "\nVmLib:");

    /* The second field is the name, which can have spaces. */
    field = strrchr(stat, ')');
    for (int i = 2; field != NULL && i < STAT_CODE_START; i++) {
        field = strchr(field + 1, ' ');
    }
    if (process == NULL || libraries == NULL || field == NULL) {
        return false;
    }
    out->process = strtoull(strchr(process, ':') + 1, NULL, 10);
    out->library_kb = strtoull(strchr(libraries, ':') + 1, NULL, 10);
    out->code_start = strtoull(field, &field, 10);
    out->code_end = strtoull(field, &field, 10);
    out->stack_start = strtoull(field, NULL, 10);
    return out->stack_start != 0; /* it is 0 for a process that may not be inspected */
}

/* Reading the list of mappings takes time in proportion to its length. So a process without the extension is not looked at
 * again while its image stays the same. The image is read first, so that a library that comes in between changes it. */
bool caller_has_extension(const struct caller *c)
{
    static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
    static struct image without[IMAGES_KEPT];
    struct image image;
    bool is_known;

    if (!read_image(c, &image)) {
        return has_mapped(c, EXTENSION_NAME);
    }
    pthread_mutex_lock(&mutex);
    is_known = memcmp(&without[image.process % IMAGES_KEPT], &image, sizeof image) == 0;
    pthread_mutex_unlock(&mutex);
    if (is_known) {
        return false;
    }
    if (has_mapped(c, EXTENSION_NAME)) {
        return true;
    }

    /* A list that could not be read says nothing about the next time. */
    if (errno == ENODATA) {
        pthread_mutex_lock(&mutex);
        without[image.process % IMAGES_KEPT] = image;
        pthread_mutex_unlock(&mutex);
    }
    return false;
}

bool caller_has_dust(const struct caller *c)
{
    return caller_has_extension(c) && !has_mapped(c, MARKS_OPENS_NAME);
}

bool caller_has_retry_library(const struct caller *c)
{
    return has_mapped(c, "libdust-retry") || has_mapped(c, "libdust-data");
}

void caller_program_name(const struct caller *c, char out[NAME_MAX])
{
    char arguments[PATH_MAX] = "";

    memset(out, 0, NAME_MAX);
    read_start(c, "comm", out, NAME_MAX - 1);
    out[strcspn(out, "\n")] = '\0';
    if (strcmp(out, "busybox") == 0) {
        read_start(c, "cmdline", arguments, sizeof arguments - 2);
        snprintf(out, NAME_MAX, "%.*s", NAME_MAX - 1, arguments + strlen(arguments) + 1);
    }
}

bool caller_is_command(const struct caller *c)
{
    int fd = identity_open_proc(c->thread, "exe", O_PATH);
    struct stat its, own;
    bool is_same = fd >= 0 && fstat(fd, &its) == 0 && stat("/proc/self/exe", &own) == 0 && its.st_dev == own.st_dev &&
                   its.st_ino == own.st_ino;

    if (fd >= 0) {
        close_quietly(fd);
    }
    return is_same;
}

mode_t caller_umask(const struct caller *c)
{
    char *line = find_line(c, "status", "Umask:\t");
    mode_t mask = line != NULL ? (mode_t)strtol(strrchr(line, '\t'), NULL, 8) : 077;

    free(line);
    return mask;
}
