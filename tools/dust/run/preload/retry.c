/* libdust-retry - stands between a dynamically linked program and the calls that `dust run` traps. It lets many calls
 * go past the filter (shortcut.h), and repeats the others if a signal has interrupted them.
 *
 * Until `dust run` has received a trapped call, a signal handler without SA_RESTART makes it fail with EINTR. It has had no
 * effect then. These calls never do that on a local file, so programs do not expect it: SQLite would keep a lock for good
 * if it failed to release it. SQLite repeats reads and writes itself, and Go's handlers have SA_RESTART. */
#undef _FORTIFY_SOURCE
#undef _FILE_OFFSET_BITS
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/dust/run/preload/interpose.h"
#include "tools/dust/run/preload/marked_opens.h"
#include "tools/dust/run/preload/shortcut.h"

/* For tools/dust/run/preload/program.c. */
extern const bool program_has_view;
const bool program_has_view = true;

/* Opening a pipe or a device may really wait, and a program may count on a signal to end that. */
static bool opens_at_once(int dirfd, const char *path)
{
    int saved = errno;
    struct stat st;
    bool is_special = syscall(SYS_newfstatat, dirfd, path, &st, 0) == 0 && !S_ISREG(st.st_mode) &&
                      !S_ISDIR(st.st_mode) &&
                      !(S_ISCHR(st.st_mode) && st.st_rdev >> 8 == 1); /* /dev/null and its like */

    errno = saved;
    return !is_special;
}

#define LOCK shortcut_fcntl(fd, command, a), (command != F_SETLKW && command != F_OFD_SETLKW)
#define STAT shortcut_fstat(fd, out), true
#define READ shortcut_pread(fd, out, n, offset, &result), false
#define WRITE shortcut_pwrite(fd, bytes, n, offset, &result), false
#define SYNC shortcut_fsync(fd), true
#define UNLINK(dirfd, flags) marked_unlink(dirfd, path, flags, &result), true
#define ALWAYS false, true
#define CLOSE false, shortcut_may_be_views(fd)
#define OPEN(dirfd) false, opens_at_once(dirfd, path)

/* The name, the result's type and its value on failure, the parameters, the arguments, a shortcut, and when to repeat it.
 * Every argument is passed on as the register that it came in, so the optional ones need no care. */
/* clang-format off */
#define REPEATED(X)                                                                                                    \
    X(fcntl, int, -1, (int fd, int command, long a), (fd, command, a), LOCK)                                           \
    X(fcntl64, int, -1, (int fd, int command, long a), (fd, command, a), LOCK)                                         \
    X(fstat, int, -1, (int fd, void *out), (fd, out), STAT)                                                            \
    X(fstat64, int, -1, (int fd, void *out), (fd, out), STAT)                                                          \
    X(__fxstat, int, -1, (int a, int fd, void *out), (a, fd, out), STAT)                                               \
    X(__fxstat64, int, -1, (int a, int fd, void *out), (a, fd, out), STAT)                                             \
    X(pread, ssize_t, -1, (int fd, void *out, size_t n, off_t offset), (fd, out, n, offset), READ)                     \
    X(pread64, ssize_t, -1, (int fd, void *out, size_t n, off_t offset), (fd, out, n, offset), READ)                   \
    X(pwrite, ssize_t, -1, (int fd, const void *bytes, size_t n, off_t offset), (fd, bytes, n, offset), WRITE)         \
    X(pwrite64, ssize_t, -1, (int fd, const void *bytes, size_t n, off_t offset), (fd, bytes, n, offset), WRITE)       \
    X(close, int, -1, (int fd), (fd), CLOSE)                                                                           \
    X(fsync, int, -1, (int fd), (fd), SYNC)                                                                            \
    X(fdatasync, int, -1, (int fd), (fd), SYNC)                                                                        \
    X(msync, int, -1, (void *a, size_t b, int c), (a, b, c), ALWAYS)                                                   \
    X(ftruncate, int, -1, (int fd, off_t a), (fd, a), ALWAYS)                                                          \
    X(ftruncate64, int, -1, (int fd, off_t a), (fd, a), ALWAYS)                                                        \
    X(fallocate, int, -1, (int fd, int a, off_t b, off_t c), (fd, a, b, c), ALWAYS)                                    \
    X(fallocate64, int, -1, (int fd, int a, off_t b, off_t c), (fd, a, b, c), ALWAYS)                                  \
    X(syncfs, int, -1, (int fd), (fd), ALWAYS)                                                                         \
    X(unlink, int, -1, (const char *path), (path), UNLINK(AT_FDCWD, 0))                                                \
    X(unlinkat, int, -1, (int dirfd, const char *path, int a), (dirfd, path, a), UNLINK(dirfd, a))                     \
    X(rmdir, int, -1, (const char *path), (path), ALWAYS)                                                              \
    X(link, int, -1, (const char *a, const char *b), (a, b), ALWAYS)                                                   \
    X(linkat, int, -1, (int a, const char *b, int c, const char *d, int e), (a, b, c, d, e), ALWAYS)                   \
    X(truncate, int, -1, (const char *path, off_t a), (path, a), ALWAYS)                                               \
    X(truncate64, int, -1, (const char *path, off_t a), (path, a), ALWAYS)                                             \
    X(remove, int, -1, (const char *path), (path), ALWAYS)                                                             \
    X(rename, int, -1, (const char *a, const char *b), (a, b), ALWAYS)                                                 \
    X(renameat, int, -1, (int a, const char *b, int c, const char *d), (a, b, c, d), ALWAYS)                           \
    X(renameat2, int, -1, (int a, const char *b, int c, const char *d, int e), (a, b, c, d, e), ALWAYS)                \
    X(creat, int, -1, (const char *path, int a), (path, a), OPEN(AT_FDCWD))                                            \
    X(creat64, int, -1, (const char *path, int a), (path, a), OPEN(AT_FDCWD))                                          \
    X(open, int, -1, (const char *path, int a, int b), (path, a, b), OPEN(AT_FDCWD))                                   \
    X(open64, int, -1, (const char *path, int a, int b), (path, a, b), OPEN(AT_FDCWD))                                 \
    X(__open_2, int, -1, (const char *path, int a), (path, a), OPEN(AT_FDCWD))                                         \
    X(__open64_2, int, -1, (const char *path, int a), (path, a), OPEN(AT_FDCWD))                                       \
    X(openat, int, -1, (int dirfd, const char *path, int a, int b), (dirfd, path, a, b), OPEN(dirfd))                  \
    X(openat64, int, -1, (int dirfd, const char *path, int a, int b), (dirfd, path, a, b), OPEN(dirfd))                \
    X(__openat_2, int, -1, (int dirfd, const char *path, int a), (dirfd, path, a), OPEN(dirfd))                        \
    X(__openat64_2, int, -1, (int dirfd, const char *path, int a), (dirfd, path, a), OPEN(dirfd))                      \
    X(fopen, FILE *, NULL, (const char *path, const char *mode), (path, mode), OPEN(AT_FDCWD))                         \
    X(fopen64, FILE *, NULL, (const char *path, const char *mode), (path, mode), OPEN(AT_FDCWD))

/* These functions of the C library open or remove a file themselves, and most cannot be repeated. So signals wait for them.
 * Each has up to five arguments and a result, all in registers. The second column says when it is sure to return soon. */
#define UNINTERRUPTED(X)                                                                                               \
    X(mkstemp, true) X(mkstemp64, true) X(mkstemps, true) X(mkstemps64, true)                                          \
    X(mkostemp, true) X(mkostemp64, true) X(mkostemps, true) X(mkostemps64, true)                                      \
    X(tmpfile, true) X(tmpfile64, true) X(shm_open, true) X(shm_unlink, true) X(sem_open, true) X(sem_unlink, true)    \
    X(posix_openpt, true) X(openpty, true)                                                                             \
    X(freopen, opens_at_once(AT_FDCWD, a)) X(freopen64, opens_at_once(AT_FDCWD, a))
/* clang-format on */

/* Calls a function of the C library with all signals blocked, unless it may wait for long. */
static long call_uninterrupted(void *function, bool is_brief, void *const arguments[5])
{
    long (*next)(void *, ...) = (long (*)(void *, ...))function;
    sigset_t all, before;
    long result;
    int error;

    sigemptyset(&all);
    if (is_brief) {
        sigfillset(&all);
    }
    sigprocmask(SIG_BLOCK, &all, &before);
    result = next(arguments[0], arguments[1], arguments[2], arguments[3], arguments[4]);
    error = errno;
    sigprocmask(SIG_SETMASK, &before, NULL);
    errno = error;
    return result;
}

/* NOLINTBEGIN(bugprone-macro-parentheses): the arguments are types and lists */
#define DEFINE_REPEATED(...) DEFINE_WITH(__VA_ARGS__)
#define DEFINE_WITH(name, type, failure, parameters, arguments, shortcut, repeats)                                     \
    static void *_Atomic next_##name;                                                                                  \
    type inner_##name parameters;                                                                                      \
    INTERPOSE_EXPORT(type, name, parameters)                                                                           \
    type inner_##name parameters                                                                                       \
    {                                                                                                                  \
        type(*next) parameters = (type(*) parameters)interpose_find_next(&next_##name, #name);                         \
        type result = 0;                                                                                               \
                                                                                                                       \
        if (shortcut) {                                                                                                \
            return result;                                                                                             \
        }                                                                                                              \
        if (next == NULL) {                                                                                            \
            errno = ENOSYS;                                                                                            \
            return failure;                                                                                            \
        }                                                                                                              \
        while ((result = next arguments) == failure && errno == EINTR && (repeats)) {                                  \
        }                                                                                                              \
        return result;                                                                                                 \
    }
REPEATED(DEFINE_REPEATED)

#define DEFINE_UNINTERRUPTED(name, is_brief)                                                                           \
    static void *_Atomic next_##name;                                                                                  \
    long inner_##name(void *a, void *b, void *c, void *d, void *e);                                                    \
    INTERPOSE_EXPORT(long, name, (void *a, void *b, void *c, void *d, void *e))                                        \
    long inner_##name(void *a, void *b, void *c, void *d, void *e)                                                     \
    {                                                                                                                  \
        if (interpose_find_next(&next_##name, #name) == NULL) {                                                        \
            errno = ENOSYS;                                                                                            \
            return -1;                                                                                                 \
        }                                                                                                              \
        return call_uninterrupted(next_##name, is_brief, (void *const[]){a, b, c, d, e});                              \
    }
UNINTERRUPTED(DEFINE_UNINTERRUPTED)
/* NOLINTEND(bugprone-macro-parentheses) */

/* dlsym() is not safe in a signal handler. */
__attribute__((constructor)) static void resolve_early(void)
{
#define RESOLVE(name, ...) interpose_find_next(&next_##name, #name);
    REPEATED(RESOLVE)
    UNINTERRUPTED(RESOLVE)
    dlerror();
}
