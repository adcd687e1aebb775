#undef _FORTIFY_SOURCE
#undef _FILE_OFFSET_BITS
#include "tools/run/hide.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/common/unused.h"
#include "tools/run/writes.h"
#include "vfs/util/patterns.h"

#define EXPORT __attribute__((visibility("default")))

static char hidden[PATH_MAX];

static bool is_hidden_file(int dirfd, const char *path)
{
    struct stat asked, own;

    return hidden[0] != '\0' && path != NULL && strcmp(patterns_file_name(path), patterns_file_name(hidden)) == 0 &&
           unused_is_marked(hidden) && syscall(SYS_newfstatat, dirfd, path, &asked, 0) == 0 &&
           syscall(SYS_newfstatat, AT_FDCWD, hidden, &own, 0) == 0 && asked.st_ino == own.st_ino &&
           asked.st_dev == own.st_dev;
}

/* SQLite resolves a path before it opens it. */
static bool is_database_code(const void *caller)
{
    Dl_info info;
    const char *name = dladdr(caller, &info) != 0 && info.dli_fname != NULL ? patterns_file_name(info.dli_fname) : "";

    return strncmp(name, "libsqlite3", strlen("libsqlite3")) == 0 || strcmp(name, "libdust.so") == 0 ||
           strcmp(program_invocation_short_name, "dust") == 0;
}

bool hide_applies(int dirfd, const char *path, const void *caller)
{
    int saved = errno;
    bool applies = is_hidden_file(dirfd, path);

    if (applies && is_database_code(caller)) {
        unused_unmark(hidden);
        applies = false;
    }
    errno = applies ? ENOENT : saved;
    return applies;
}

static void explain_refusal(void)
{
    dprintf(STDERR_FILENO, "dust: " ONLY_THROUGH_SQLITE "\n", "the new database");
}

/* A program may create the file, but a copy that it wrote into it would damage the member. */
bool hide_applies_to_open(int dirfd, const char *path, int *flags, const void *caller)
{
    int saved = errno;
    bool applies = hide_applies(dirfd, path, caller);

    if (!applies || (*flags & O_CREAT) == 0) {
        return applies;
    }
    unused_unmark(hidden);
    if ((*flags & O_NOFOLLOW) == 0 && (*flags & (O_EXCL | O_TRUNC)) != 0) {
        explain_refusal();
    }
    *flags &= ~(O_EXCL | O_TRUNC | ((*flags & O_NOFOLLOW) == 0 ? O_ACCMODE : 0));
    errno = saved;
    return false;
}

static bool applies_to_fopen(const char *path, const char **mode, const void *caller)
{
    int flags = (*mode)[0] == 'r' ? O_RDONLY : O_WRONLY | O_CREAT | ((*mode)[0] == 'w' ? O_TRUNC : 0), asked = flags;
    bool applies = hide_applies_to_open(AT_FDCWD, path, &flags, caller);

    *mode = flags != asked ? "re" : *mode;
    return applies;
}

static bool applies_to_rename(int dirfd, const char *path, const void *caller)
{
    bool applies = hide_applies(dirfd, path, caller);

    if (applies) {
        explain_refusal();
        errno = EPERM;
    }
    return applies;
}

#define CALLER __builtin_return_address(0)
#define IN(dirfd) hide_applies(dirfd, path, CALLER), (void)0
#define HERE IN(AT_FDCWD)
#define STREAM applies_to_fopen(path, &mode, CALLER), writes_opened_stream(path, mode, result)
#define ONTO(dirfd) applies_to_rename(dirfd, path, CALLER), writes_renamed(dirfd, path, result)
#define CREATED false, writes_opened(path, O_WRONLY, result)

/* The name, the result's type and its value on failure, the parameters, the arguments, when the call fails, and what
 * follows it.
 * The names with an x are those that programs call if they were built with glibc before 2.33. */
/* clang-format off */
#define INTERPOSED(X)                                                                                                  \
    X(access, int, -1, (const char *path, int a), (path, a), HERE)                                                     \
    X(eaccess, int, -1, (const char *path, int a), (path, a), HERE)                                                    \
    X(euidaccess, int, -1, (const char *path, int a), (path, a), HERE)                                                 \
    X(faccessat, int, -1, (int dirfd, const char *path, int a, int b), (dirfd, path, a, b), IN(dirfd))                 \
    X(stat, int, -1, (const char *path, void *out), (path, out), HERE)                                                 \
    X(stat64, int, -1, (const char *path, void *out), (path, out), HERE)                                               \
    X(lstat, int, -1, (const char *path, void *out), (path, out), HERE)                                                \
    X(lstat64, int, -1, (const char *path, void *out), (path, out), HERE)                                              \
    X(fstatat, int, -1, (int dirfd, const char *path, void *out, int a), (dirfd, path, out, a), IN(dirfd))             \
    X(fstatat64, int, -1, (int dirfd, const char *path, void *out, int a), (dirfd, path, out, a), IN(dirfd))           \
    X(statx, int, -1, (int dirfd, const char *path, int a, unsigned b, void *out), (dirfd, path, a, b, out), IN(dirfd))\
    X(__xstat, int, -1, (int a, const char *path, void *out), (a, path, out), HERE)                                    \
    X(__xstat64, int, -1, (int a, const char *path, void *out), (a, path, out), HERE)                                  \
    X(__lxstat, int, -1, (int a, const char *path, void *out), (a, path, out), HERE)                                   \
    X(__lxstat64, int, -1, (int a, const char *path, void *out), (a, path, out), HERE)                                 \
    X(fopen, FILE *, NULL, (const char *path, const char *mode), (path, mode), STREAM)                                 \
    X(fopen64, FILE *, NULL, (const char *path, const char *mode), (path, mode), STREAM)                               \
    X(creat, int, -1, (const char *path, mode_t a), (path, a), CREATED)                                                \
    X(creat64, int, -1, (const char *path, mode_t a), (path, a), CREATED)                                              \
    X(rename, int, -1, (const char *a, const char *path), (a, path), ONTO(AT_FDCWD))                                   \
    X(renameat, int, -1, (int a, const char *b, int dirfd, const char *path), (a, b, dirfd, path), ONTO(dirfd))        \
    X(renameat2, int, -1, (int a, const char *b, int at, const char *path, int c), (a, b, at, path, c), ONTO(at))
/* clang-format on */

static void *resolve(void *_Atomic *next, const char *name)
{
    if (*next == NULL) {
        *next = dlsym(RTLD_NEXT, name);
    }
    return *next;
}

/* NOLINTBEGIN(bugprone-macro-parentheses): the arguments are types and lists */
#define DEFINE(...) DEFINE_WITH(__VA_ARGS__)
#define DEFINE_WITH(name, type, failure, parameters, arguments, fails, then)                                           \
    static void *_Atomic next_##name;                                                                                  \
    EXPORT type hide_##name parameters __asm__(#name);                                                                 \
    type hide_##name parameters                                                                                        \
    {                                                                                                                  \
        type(*next) parameters = (type(*) parameters)resolve(&next_##name, #name);                                     \
        type result;                                                                                                   \
                                                                                                                       \
        if (next == NULL) {                                                                                            \
            errno = ENOSYS;                                                                                            \
            return failure;                                                                                            \
        }                                                                                                              \
        result = (fails) ? failure : next arguments;                                                                   \
        then;                                                                                                          \
        return result;                                                                                                 \
    }
INTERPOSED(DEFINE)
/* NOLINTEND(bugprone-macro-parentheses) */

static void *_Atomic next_openat, *_Atomic next_openat64;

/* watch.c has open(). The mode is passed on as the register that it came in. */
static int open_at(void *next, int dirfd, const char *path, int flags, int mode, const void *caller)
{
    int fd;

    if (next == NULL) {
        errno = ENOSYS;
        return -1;
    }
    if (hide_applies_to_open(dirfd, path, &flags, caller)) {
        return -1;
    }
    fd = ((int (*)(int, const char *, int, int))next)(dirfd, path, flags, mode);
    writes_opened(path, flags, fd);
    return fd;
}

EXPORT int hide_openat(int dirfd, const char *path, int flags, int mode) __asm__("openat");
EXPORT int hide_openat64(int dirfd, const char *path, int flags, int mode) __asm__("openat64");

int hide_openat(int dirfd, const char *path, int flags, int mode)
{
    return open_at(resolve(&next_openat, "openat"), dirfd, path, flags, mode, CALLER);
}

int hide_openat64(int dirfd, const char *path, int flags, int mode)
{
    return open_at(resolve(&next_openat64, "openat64"), dirfd, path, flags, mode, CALLER);
}

/* dlsym() is not safe in a signal handler. */
__attribute__((constructor)) static void set_up(void)
{
    const char *path = getenv(UNUSED_VARIABLE);
    int saved = errno;

#define RESOLVE(name, ...) resolve(&next_##name, #name);
    INTERPOSED(RESOLVE)
    RESOLVE(openat)
    RESOLVE(openat64)
    dlerror();
    if (path != NULL && unused_is_marked(path)) {
        snprintf(hidden, sizeof hidden, "%s", path);
    }
    errno = saved;
}
