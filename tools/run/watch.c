/* See watch.h.
 *
 * dust cannot be put into a SQLite that is compiled into the program, but that SQLite still calls the C library's
 * open(), which this file interposes. The report comes from inside the program, so `dust run` need not trace it,
 * and the program keeps its pid, signals and exit status.
 *
 * A file has one of three states in a process:
 *
 *   unknown    It becomes watched when it is opened for reading and writing, matches DUST_DB and is not a member.
 *   watched    It is reported when a SQLite without dust creates its journal or WAL. It is also reported at exit, if it
 *              has changed and is still not a member; that covers journal_mode=OFF and MEMORY.
 *   reported   Nothing more is said about it.
 *
 * open() can be called from any thread, from a signal handler and in a forked child, so the table takes no lock: an
 * entry is claimed with a counter and published by its state. Files beyond FILES_MAX are not watched. A file is never
 * opened here, because closing it would drop the program's locks. errno and the result of open() are unchanged. */
#undef _FORTIFY_SOURCE   /* it would define open() inline */
#undef _FILE_OFFSET_BITS /* it would rename open() to open64() */
#include "tools/run/watch.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vfs/util/patterns.h"

#define EXPORT __attribute__((visibility("default")))
#define FILES_MAX 16

typedef int (*open_fn)(const char *path, int flags, ...);

enum state { UNKNOWN, WATCHED, REPORTED };

static struct watched {
    _Atomic enum state state;
    pid_t pid;
    struct stat before;
    char path[PATH_MAX];
} files[FILES_MAX];
static _Atomic unsigned n_files;
static void *_Atomic sqlite_with_dust; /* the base address of that library */
static _Atomic(open_fn) next_open, next_open64;

static void *library_of(void *address)
{
    Dl_info info;

    return dladdr(address, &info) != 0 ? info.dli_fbase : NULL;
}

void watch_registered_in(void *function)
{
    atomic_store(&sqlite_with_dust, library_of(function));
}

static bool is_member(const char *path)
{
    char dir[PATH_MAX + 8];

    snprintf(dir, sizeof dir, "%s-dust", path);
    return access(dir, F_OK) == 0;
}

static void report(struct watched *w)
{
    if (!is_member(w->path) && atomic_exchange(&w->state, REPORTED) == WATCHED) {
        char shown[PATH_MAX];

        /* This runs inside the program's own open(), where allocating may be unsafe, so it cannot use text.h. */
        snprintf(shown, sizeof shown, "%s", w->path);
        for (unsigned char *c = (unsigned char *)shown; *c != '\0'; c++) {
            if (c[0] == 0xc2 && c[1] >= 0x80 && c[1] < 0xa0) { /* a C1 control character in UTF-8 */
                c[0] = c[1] = '?';
            } else if (*c < ' ' || *c == 0x7f) {
                *c = '?';
            }
        }
        dprintf(STDERR_FILENO,
            "dust: %s is NOT replicated: %s writes to it without dust, probably with its own copy of SQLite. Make the "
            "program load the extension libdust, or use a build of it that links the system's libsqlite3\n",
            shown, program_invocation_short_name);
    }
}

/* Finds the entry of the database whose path, followed by `suffix`, is `path`. */
static struct watched *find(const char *path, const char *suffix)
{
    for (unsigned i = 0; i < FILES_MAX; i++) {
        size_t n = atomic_load(&files[i].state) != UNKNOWN ? strlen(files[i].path) : 0;

        if (n != 0 && strncmp(path, files[i].path, n) == 0 && strcmp(path + n, suffix) == 0) {
            return &files[i];
        }
    }
    return NULL;
}

static bool has_suffix(const char *path, const char *suffix)
{
    size_t n = strlen(path), m = strlen(suffix);

    return n >= m && strcmp(path + n - m, suffix) == 0;
}

static void start_watching(const char *path, int fd)
{
    const char *list = getenv("DUST_DB");
    struct stat st;
    unsigned i;

    if (list == NULL || getenv("DUST_BIND") == NULL || has_suffix(path, "-shm") || strstr(path, "-dust/") != NULL ||
        atomic_load(&n_files) >= FILES_MAX || find(path, "") != NULL || fstat(fd, &st) != 0 || !S_ISREG(st.st_mode) ||
        !patterns_match(list, path) || is_member(path)) {
        return;
    }
    i = atomic_fetch_add(&n_files, 1);
    if (i < FILES_MAX) {
        files[i].pid = getpid();
        files[i].before = st;
        snprintf(files[i].path, sizeof files[i].path, "%s", path);
        atomic_store(&files[i].state, WATCHED);
    }
}

/* SQLite opens its files by absolute paths, for reading and writing, and with O_CLOEXEC. */
static void opened(const char *path, int flags, int fd, void *caller)
{
    const char *suffix;
    struct watched *w;

    if ((flags & O_ACCMODE) != O_RDWR || (flags & O_CLOEXEC) == 0 || path[0] != '/') {
        return;
    }
    if (atomic_load(&sqlite_with_dust) != NULL && library_of(caller) == atomic_load(&sqlite_with_dust)) {
        return;
    }
    suffix = has_suffix(path, "-journal") ? "-journal" : has_suffix(path, "-wal") ? "-wal" : NULL;
    if (suffix == NULL) {
        start_watching(path, fd);
        return;
    }
    w = find(path, suffix);
    /* A program that has loaded dust itself writes the first page just before the file becomes a member. */
    if (w != NULL && atomic_load(&w->state) == WATCHED && dlsym(RTLD_DEFAULT, "sqlite3_dust_init") == NULL) {
        report(w);
    }
}

static open_fn resolve(_Atomic(open_fn) *next, const char *name)
{
    if (atomic_load(next) == NULL) {
        atomic_store(next, (open_fn)dlsym(RTLD_NEXT, name));
    }
    return atomic_load(next);
}

/* dlsym() is not safe in a signal handler. Another library's constructor can still call open() before this one runs. */
__attribute__((constructor)) static void resolve_early(void)
{
    resolve(&next_open, "open");
    resolve(&next_open64, "open64");
}

static int open_and_watch(open_fn real, const char *path, int flags, va_list args, void *caller)
{
    bool has_mode = (flags & O_CREAT) != 0 || (flags & O_TMPFILE) == O_TMPFILE;
    int fd = real(path, flags, has_mode ? va_arg(args, mode_t) : 0), saved = errno;

    if (fd >= 0) {
        opened(path, flags, fd, caller);
    }
    errno = saved;
    return fd;
}

EXPORT int watch_open(const char *path, int flags, ...) __asm__("open");
EXPORT int watch_open64(const char *path, int flags, ...) __asm__("open64");

int watch_open(const char *path, int flags, ...)
{
    va_list args;
    int fd;

    va_start(args, flags);
    fd = open_and_watch(resolve(&next_open, "open"), path, flags, args, __builtin_return_address(0));
    va_end(args);
    return fd;
}

int watch_open64(const char *path, int flags, ...)
{
    va_list args;
    int fd;

    va_start(args, flags);
    fd = open_and_watch(resolve(&next_open64, "open64"), path, flags, args, __builtin_return_address(0));
    va_end(args);
    return fd;
}

__attribute__((destructor)) static void report_changed_files(void)
{
    for (unsigned i = 0; i < FILES_MAX; i++) {
        struct watched *w = &files[i];
        struct stat now;

        if (atomic_load(&w->state) == WATCHED && w->pid == getpid() && stat(w->path, &now) == 0 &&
            (now.st_size != w->before.st_size || now.st_mtim.tv_sec != w->before.st_mtim.tv_sec ||
                now.st_mtim.tv_nsec != w->before.st_mtim.tv_nsec)) {
            report(w);
        }
    }
}
