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

#include "tools/common/unused.h"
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

bool hide_applies_to_open(const char *path, int *flags, const void *caller)
{
    int saved = errno;
    bool applies = hide_applies(AT_FDCWD, path, caller);

    if (!applies || (*flags & O_CREAT) == 0) {
        return applies;
    }
    unused_unmark(hidden);
    *flags &= ~(O_EXCL | O_TRUNC);
    errno = saved;
    return false;
}

/* The name, the result's type and its value on failure, the parameters, the arguments, and where a relative path starts.
 * The names with an x are those that programs call if they were built with glibc before 2.33. */
/* clang-format off */
#define INTERPOSED(X)                                                                                                  \
    X(access, int, -1, (const char *path, int a), (path, a), AT_FDCWD)                                                 \
    X(eaccess, int, -1, (const char *path, int a), (path, a), AT_FDCWD)                                                \
    X(euidaccess, int, -1, (const char *path, int a), (path, a), AT_FDCWD)                                             \
    X(faccessat, int, -1, (int dirfd, const char *path, int a, int b), (dirfd, path, a, b), dirfd)                     \
    X(stat, int, -1, (const char *path, void *out), (path, out), AT_FDCWD)                                             \
    X(stat64, int, -1, (const char *path, void *out), (path, out), AT_FDCWD)                                           \
    X(lstat, int, -1, (const char *path, void *out), (path, out), AT_FDCWD)                                            \
    X(lstat64, int, -1, (const char *path, void *out), (path, out), AT_FDCWD)                                          \
    X(fstatat, int, -1, (int dirfd, const char *path, void *out, int a), (dirfd, path, out, a), dirfd)                 \
    X(fstatat64, int, -1, (int dirfd, const char *path, void *out, int a), (dirfd, path, out, a), dirfd)               \
    X(statx, int, -1, (int dirfd, const char *path, int a, unsigned b, void *out), (dirfd, path, a, b, out), dirfd)    \
    X(__xstat, int, -1, (int a, const char *path, void *out), (a, path, out), AT_FDCWD)                                \
    X(__xstat64, int, -1, (int a, const char *path, void *out), (a, path, out), AT_FDCWD)                              \
    X(__lxstat, int, -1, (int a, const char *path, void *out), (a, path, out), AT_FDCWD)                               \
    X(__lxstat64, int, -1, (int a, const char *path, void *out), (a, path, out), AT_FDCWD)                             \
    X(fopen, FILE *, NULL, (const char *path, const char *mode), (path, mode), mode[0] == 'r' ? AT_FDCWD : NO_FILE)    \
    X(fopen64, FILE *, NULL, (const char *path, const char *mode), (path, mode), mode[0] == 'r' ? AT_FDCWD : NO_FILE)
/* clang-format on */
#define NO_FILE INT_MIN

static void *resolve(void *_Atomic *next, const char *name)
{
    if (*next == NULL) {
        *next = dlsym(RTLD_NEXT, name);
    }
    return *next;
}

/* NOLINTBEGIN(bugprone-macro-parentheses): the arguments are types and lists */
#define DEFINE(name, type, failure, parameters, arguments, start)                                                      \
    static void *_Atomic next_##name;                                                                                  \
    EXPORT type hide_##name parameters __asm__(#name);                                                                 \
    type hide_##name parameters                                                                                        \
    {                                                                                                                  \
        type(*next) parameters = (type(*) parameters)resolve(&next_##name, #name);                                     \
                                                                                                                       \
        if (next == NULL) {                                                                                            \
            errno = ENOSYS;                                                                                            \
            return failure;                                                                                            \
        }                                                                                                              \
        return (start) != NO_FILE && hide_applies(start, path, __builtin_return_address(0)) ? failure                  \
                                                                                            : next arguments;          \
    }
INTERPOSED(DEFINE)
/* NOLINTEND(bugprone-macro-parentheses) */

/* dlsym() is not safe in a signal handler. */
__attribute__((constructor)) static void set_up(void)
{
    const char *path = getenv(UNUSED_VARIABLE);
    int saved = errno;

#define RESOLVE(name, ...) resolve(&next_##name, #name);
    INTERPOSED(RESOLVE)
    dlerror();
    if (path != NULL && unused_is_marked(path)) {
        snprintf(hidden, sizeof hidden, "%s", path);
    }
    errno = saved;
}
