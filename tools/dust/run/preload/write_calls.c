/* write_calls - interposes the C library's functions that create or replace a file, and tells writes.h of each call. watch.c
 * has open(), and tools/dust/run/database_file calls all of them (interpose.h). Part of libdust-run. It takes no lock and allocates nothing. */
#undef _FORTIFY_SOURCE
#undef _FILE_OFFSET_BITS
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>

#include "tools/dust/run/preload/interpose.h"
#include "tools/dust/run/preload/writes.h"

#define STREAM writes_opened_stream(path, mode, result)
#define ONTO(dirfd) writes_renamed(dirfd, path, result)
#define OPENED(flags) writes_opened(path, flags, result)

/* The name, the result's type and its value on failure, the parameters, the arguments, and what follows the call. The mode of
 * openat is passed on as the register that it came in. */
/* clang-format off */
#define INTERPOSED(X)                                                                                                  \
    X(openat, int, -1, (int at, const char *path, int a, int b), (at, path, a, b), OPENED(a))                          \
    X(openat64, int, -1, (int at, const char *path, int a, int b), (at, path, a, b), OPENED(a))                        \
    X(fopen, FILE *, NULL, (const char *path, const char *mode), (path, mode), STREAM)                                 \
    X(fopen64, FILE *, NULL, (const char *path, const char *mode), (path, mode), STREAM)                               \
    X(creat, int, -1, (const char *path, mode_t a), (path, a), OPENED(O_WRONLY))                                       \
    X(creat64, int, -1, (const char *path, mode_t a), (path, a), OPENED(O_WRONLY))                                     \
    X(rename, int, -1, (const char *a, const char *path), (a, path), ONTO(AT_FDCWD))                                   \
    X(renameat, int, -1, (int a, const char *b, int dirfd, const char *path), (a, b, dirfd, path), ONTO(dirfd))        \
    X(renameat2, int, -1, (int a, const char *b, int at, const char *path, int c), (a, b, at, path, c), ONTO(at))
/* clang-format on */

/* NOLINTBEGIN(bugprone-macro-parentheses): the arguments are types and lists */
#define DEFINE(...) DEFINE_WITH(__VA_ARGS__)
#define DEFINE_WITH(name, type, failure, parameters, arguments, then)                                                  \
    static void *_Atomic next_##name;                                                                                  \
    type inner_##name parameters;                                                                                      \
    INTERPOSE_INNER(name)                                                                                              \
    type inner_##name parameters                                                                                       \
    {                                                                                                                  \
        type(*next) parameters = (type(*) parameters)interpose_find_next(&next_##name, #name);                         \
        type result;                                                                                                   \
                                                                                                                       \
        if (next == NULL) {                                                                                            \
            errno = ENOSYS;                                                                                            \
            return failure;                                                                                            \
        }                                                                                                              \
        result = next arguments;                                                                                       \
        then;                                                                                                          \
        return result;                                                                                                 \
    }
INTERPOSED(DEFINE)
/* NOLINTEND(bugprone-macro-parentheses) */

/* dlsym() is not safe in a signal handler. */
__attribute__((constructor)) static void set_up(void)
{
    int saved = errno;

#define RESOLVE(name, ...) interpose_find_next(&next_##name, #name);
    INTERPOSED(RESOLVE)
    dlerror();
    errno = saved;
}
