/* any_libc - the part of the static command's libdust-retry.so that lets one file run with musl and with any glibc from 2.17.
 *
 * That file names no C library and no symbol versions, so the loader binds it to the C library of the program, and there to the
 * oldest version of each function. The linker sends the calls that differ between those libraries here (meson.build). */
#include <dlfcn.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>

#include "tools/dust/run/preload/interpose.h"
#include "tools/dust/run/preload/shortcut.h"

#define NAME_SIZE 32

void *real_dlsym(void *library, const char *name) __asm__("__real_dlsym");
char *real_realpath(const char *path, char *out) __asm__("__real_realpath");

typedef void fork_handler(void);
__attribute__((weak)) int real_atfork(fork_handler *prepare, fork_handler *parent, fork_handler *child) __asm__(
    "__real_pthread_atfork");
__attribute__((weak)) int glibc_atfork(
    fork_handler *prepare, fork_handler *parent, fork_handler *child, void *library) __asm__("__register_atfork");

void *any_dlsym(void *library, const char *name) __asm__("__wrap_dlsym");
char *any_realpath(const char *path, char *out) __asm__("__wrap_realpath");
char *any_strerror_r(int error, char *text, size_t size) __asm__("__wrap_strerror_r");
int any_atfork(fork_handler *prepare, fork_handler *parent, fork_handler *child) __asm__("__wrap_pthread_atfork");

static long (*_Atomic next_syscall)(long number, ...);
static int (*_Atomic next_close)(int fd);

/* Every argument is passed on as the register that it came in. */
#define DIRECT(name)                                                                                                   \
    static long direct_##name(long a, long b, long c, long d, long e, long f)                                          \
    {                                                                                                                  \
        return next_syscall(SYS_##name, a, b, c, d, e, f);                                                             \
    }
DIRECT(statx)
DIRECT(renameat2)
DIRECT(copy_file_range)

static long direct_preadv2(long fd, long parts, long n, long offset, long flags)
{
    return next_syscall(SYS_preadv2, fd, parts, n, offset, 0L, flags);
}

static long direct_pwritev2(long fd, long parts, long n, long offset, long flags)
{
    return next_syscall(SYS_pwritev2, fd, parts, n, offset, 0L, flags);
}

/* musl's close() reports success after a signal, but an interrupted call on a view has closed nothing. */
static int close_with_eintr(int fd)
{
    return shortcut_may_be_views(fd) ? (int)next_syscall(SYS_close, fd) : next_close(fd);
}

/* Returns a replacement for a function that the program's C library lacks, or NULL. A program may call such a function
 * because it finds it in this library. */
static void *find_substitute(const char *name)
{
    size_t n = strlen(name);
    char shorter[NAME_SIZE];

    /* musl has none of the names that end in 64. */
    if (n > 2 && n < sizeof shorter && interpose_is_named(name + n - 2, "64")) {
        memcpy(shorter, name, n - 2);
        shorter[n - 2] = '\0';
        return real_dlsym(RTLD_NEXT, shorter);
    }
    if (interpose_is_named(name, "preadv2") || interpose_is_named(name, "preadv64v2")) {
        return (void *)direct_preadv2;
    }
    if (interpose_is_named(name, "pwritev2") || interpose_is_named(name, "pwritev64v2")) {
        return (void *)direct_pwritev2;
    }
    if (interpose_is_named(name, "readdir64_r")) {
        return real_dlsym(RTLD_NEXT, "readdir_r");
    }
    return interpose_is_named(name, "statx")             ? (void *)direct_statx
           : interpose_is_named(name, "renameat2")       ? (void *)direct_renameat2
           : interpose_is_named(name, "copy_file_range") ? (void *)direct_copy_file_range
                                                         : NULL;
}

/* Stands in for dlsym(), and makes up for the differences of the C library when the next function is looked up. */
void *any_dlsym(void *library, const char *name)
{
    void *found = real_dlsym(library, name);

    if (library != RTLD_NEXT) {
        return found;
    }
    if (next_syscall == NULL) {
        next_syscall = (long (*)(long, ...))real_dlsym(RTLD_NEXT, "syscall");
    }
    if (found == NULL) {
        /* dlerror() clears the error of the failed lookup, which the program must not see. */
        found = find_substitute(name);
        dlerror();
    } else if (interpose_is_named(name, "close") && real_dlsym(RTLD_NEXT, "gnu_get_libc_version") == NULL) {
        dlerror();

        /* Only glibc has gnu_get_libc_version, so this is musl. */
        next_close = (int (*)(int))found;
        found = (void *)close_with_eintr;
    }
    return found;
}

/* Stands in for realpath(), whose oldest version in glibc does not allocate the result. */
char *any_realpath(const char *path, char *out)
{
    char *room = out != NULL ? out : malloc(PATH_MAX);
    char *result = room != NULL ? real_realpath(path, room) : NULL;
    int saved = errno;

    if (result == NULL && out == NULL) {
        free(room);
    }
    errno = saved;
    return result;
}

/* Stands in for glibc's strerror_r(), because musl's returns a number. */
char *any_strerror_r(int error, char *text, size_t size)
{
    snprintf(text, size, "%s", strerror(error));
    return text;
}

/* Stands in for pthread_atfork(), which glibc has only in its static part, except on its oldest architectures. */
int any_atfork(fork_handler *prepare, fork_handler *parent, fork_handler *child)
{
    return glibc_atfork != NULL ? glibc_atfork(prepare, parent, child, NULL) : real_atfork(prepare, parent, child);
}

/* The headers of glibc 2.38 and later rename these functions. */
/* NOLINTBEGIN(bugprone-macro-parentheses): the first argument is a type */
#define OLDER(type, name)                                                                                              \
    type older_##name(const char *text, char **end, int base) __asm__(#name);                                          \
    type newer_##name(const char *text, char **end, int base) __asm__("__isoc23_" #name);                              \
    type newer_##name(const char *text, char **end, int base)                                                          \
    {                                                                                                                  \
        return older_##name(text, end, base);                                                                          \
    }
/* NOLINTEND(bugprone-macro-parentheses) */
OLDER(long, strtol)
OLDER(unsigned long, strtoul)
OLDER(unsigned long long, strtoull)
