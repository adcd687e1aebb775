/* libdust-retry - repeats the trapped calls that a signal has interrupted, in a dynamically linked program.
 *
 * Until `dust run` has received a trapped call, a signal handler without SA_RESTART makes it fail with EINTR. It has had no
 * effect then. These calls never do that on a local file, so programs do not expect it: SQLite would keep a lock for good
 * if it failed to release it. SQLite repeats reads and writes itself, and Go's handlers have SA_RESTART. */
#undef _FORTIFY_SOURCE
#undef _FILE_OFFSET_BITS
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#define EXPORT __attribute__((visibility("default")))

/* Opening a pipe or a device may really wait, and a program may count on a signal to end that. */
static bool opens_at_once(int dirfd, const char *path)
{
    struct stat st;
    bool is_special = syscall(SYS_newfstatat, dirfd, path, &st, 0) == 0 && !S_ISREG(st.st_mode);

    errno = EINTR;
    return !is_special;
}

static bool never_waits(int command)
{
    return command != F_SETLKW && command != F_OFD_SETLKW;
}

/* The name, the result's type and its value on failure, the parameters, the arguments, and when to repeat it. Every
 * argument is passed on as the register that it came in, so the optional ones need no care. */
/* clang-format off */
#define INTERPOSED(X)                                                                                                  \
    X(fcntl, int, -1, (int fd, int command, long a), (fd, command, a), never_waits(command))                           \
    X(fcntl64, int, -1, (int fd, int command, long a), (fd, command, a), never_waits(command))                         \
    X(fsync, int, -1, (int fd), (fd), true)                                                                            \
    X(fdatasync, int, -1, (int fd), (fd), true)                                                                        \
    X(fstat, int, -1, (int fd, void *out), (fd, out), true)                                                            \
    X(fstat64, int, -1, (int fd, void *out), (fd, out), true)                                                          \
    X(__fxstat, int, -1, (int a, int fd, void *out), (a, fd, out), true)                                               \
    X(__fxstat64, int, -1, (int a, int fd, void *out), (a, fd, out), true)                                             \
    X(stat, int, -1, (const char *path, void *out), (path, out), true)                                                 \
    X(stat64, int, -1, (const char *path, void *out), (path, out), true)                                               \
    X(lstat, int, -1, (const char *path, void *out), (path, out), true)                                                \
    X(lstat64, int, -1, (const char *path, void *out), (path, out), true)                                              \
    X(__xstat64, int, -1, (int a, const char *path, void *out), (a, path, out), true)                                  \
    X(__lxstat64, int, -1, (int a, const char *path, void *out), (a, path, out), true)                                 \
    X(access, int, -1, (const char *path, int a), (path, a), true)                                                     \
    X(unlink, int, -1, (const char *path), (path), true)                                                               \
    X(unlinkat, int, -1, (int dirfd, const char *path, int a), (dirfd, path, a), true)                                 \
    X(rename, int, -1, (const char *a, const char *b), (a, b), true)                                                   \
    X(renameat, int, -1, (int a, const char *b, int c, const char *d), (a, b, c, d), true)                             \
    X(renameat2, int, -1, (int a, const char *b, int c, const char *d, int e), (a, b, c, d, e), true)                  \
    X(open, int, -1, (const char *path, int a, int b), (path, a, b), opens_at_once(AT_FDCWD, path))                    \
    X(open64, int, -1, (const char *path, int a, int b), (path, a, b), opens_at_once(AT_FDCWD, path))                  \
    X(openat, int, -1, (int dirfd, const char *path, int a, int b), (dirfd, path, a, b), opens_at_once(dirfd, path))   \
    X(openat64, int, -1, (int dirfd, const char *path, int a, int b), (dirfd, path, a, b), opens_at_once(dirfd, path)) \
    X(fopen, FILE *, NULL, (const char *path, const char *mode), (path, mode), opens_at_once(AT_FDCWD, path))          \
    X(fopen64, FILE *, NULL, (const char *path, const char *mode), (path, mode), opens_at_once(AT_FDCWD, path))
/* clang-format on */

static void *resolve(void *_Atomic *next, const char *name)
{
    if (*next == NULL) {
        *next = dlsym(RTLD_NEXT, name);
    }
    return *next;
}

/* NOLINTBEGIN(bugprone-macro-parentheses): the arguments are types and lists */
#define DEFINE(name, type, failure, parameters, arguments, repeats)                                                    \
    static void *_Atomic next_##name;                                                                                  \
    EXPORT type retry_##name parameters __asm__(#name);                                                                \
    type retry_##name parameters                                                                                       \
    {                                                                                                                  \
        type(*next) parameters = (type(*) parameters)resolve(&next_##name, #name);                                     \
        type result = failure;                                                                                         \
                                                                                                                       \
        if (next == NULL) {                                                                                            \
            errno = ENOSYS;                                                                                            \
        }                                                                                                              \
        while (next != NULL && (result = next arguments) == failure && errno == EINTR && (repeats)) {                  \
        }                                                                                                              \
        return result;                                                                                                 \
    }
INTERPOSED(DEFINE)
/* NOLINTEND(bugprone-macro-parentheses) */

/* dlsym() is not safe in a signal handler. */
__attribute__((constructor)) static void resolve_early(void)
{
#define RESOLVE(name, ...) resolve(&next_##name, #name);
    INTERPOSED(RESOLVE)
    dlerror();
}
