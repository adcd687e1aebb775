/* See watch.h.
 *
 * dust cannot be put into a SQLite that is compiled into the program, but that SQLite still calls the C library's
 * open(), which this file interposes. The report comes from inside the program, so `dust run` need not trace it,
 * and the program keeps its pid, signals and exit status.
 *
 * A file has one of three states in a process:
 *
 *   unknown    It becomes watched when it is opened for reading and writing, and matches DUST_DB or is a member.
 *   watched    A member is reported when a SQLite without dust locks it. Another file is reported when that creates its
 *              journal or WAL, and also at exit if it has changed; that covers journal_mode=OFF and MEMORY.
 *   reported   Nothing more is said about it.
 *
 * A database that DUST_DB does not match is named once for the whole program, when its journal or WAL is created.
 *
 * open() can be called from any thread, from a signal handler and in a forked child, so the table takes no lock: an
 * entry is claimed with a counter and published by its state. Files beyond FILES_MAX are not watched. A file is never
 * opened here, because closing it would drop the program's locks. errno and the result of open() are unchanged. */
#undef _FORTIFY_SOURCE   /* it would define open() inline */
#undef _FILE_OFFSET_BITS /* it would rename open() to open64() */
#include "tools/preload/watch.h"
#include "tools/preload/command_mark.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/preload/interpose.h"
#include "tools/preload/monitor_client.h"
#include "tools/preload/writes.h"
#include "vfs/util/data_dir.h"
#include "vfs/util/data_scope.h"
#include "vfs/util/numbers.h"
#include "vfs/util/path.h"
#include "vfs/util/patterns.h"
#include "vfs/util/placeholder.h"
#include "vfs/util/refusals.h"
#include "vfs/util/text_match.h"
#include "vfs/util/timespec.h"

#define EXPORT __attribute__((visibility("default")))
#define FILES_MAX 16
#define ADVICE "Add --builtin-sqlite to `dust run`\n"

typedef int (*open_fn)(const char *path, int flags, ...);
typedef int (*fcntl_fn)(int fd, int command, ...);

enum state { UNKNOWN, WATCHED, REPORTED };

static struct watched {
    _Atomic enum state state;
    pid_t pid;
    int member_fd; /* -1 unless it was a member already */
    struct stat before;
    char path[PATH_SIZE];
} files[FILES_MAX];
static _Atomic unsigned n_files;
static void *_Atomic sqlite_with_dust; /* the base address of that library */
static _Atomic(open_fn) next_open, next_open64;
static _Atomic(fcntl_fn) next_fcntl, next_fcntl64;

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
    char dir[PATH_SIZE + 8];

    snprintf(dir, sizeof dir, "%s" DATA_SUFFIX, path);
    return access(dir, F_OK) == 0;
}

/* Copies the path with its control characters replaced. This runs inside the program's own open(), where allocating may
 * be unsafe, so it cannot use text.h. */
static const char *printable(const char *path, char out[PATH_SIZE])
{
    snprintf(out, PATH_SIZE, "%s", path);
    for (unsigned char *c = (unsigned char *)out; *c != '\0'; c++) {
        if (c[0] == 0xc2 && c[1] >= 0x80 && c[1] < 0xa0) { /* a C1 control character in UTF-8 */
            c[0] = c[1] = '?';
        } else if (*c < ' ' || *c == 0x7f) {
            *c = '?';
        }
    }
    return out;
}

/* Says once that the program uses this file without dust, unless the file has become a member meanwhile. */
static void report(struct watched *w)
{
    char shown[PATH_SIZE];

    if ((w->member_fd >= 0 || !is_member(w->path)) && atomic_exchange(&w->state, REPORTED) == WATCHED) {
        dprintf(STDERR_FILENO,
            w->member_fd >= 0
                ? "dust: %s is read-only: %s uses it without dust, probably with its own copy of SQLite. " ADVICE
                : "dust: %s is NOT replicated: %s writes to it without dust, probably with its own copy of "
                  "SQLite. " ADVICE,
            printable(w->path, shown), program_invocation_short_name);
    }
}

static bool has_stderr(void)
{
    struct stat own, null;

    return fstat(STDERR_FILENO, &own) == 0 &&
           !(S_ISCHR(own.st_mode) && stat("/dev/null", &null) == 0 && own.st_rdev == null.st_rdev);
}

/* Says that this database is not replicated, unless some process of the program has said so already. */
static void name_once(const char *path)
{
    struct monitor_shared *shared = monitor_client_shared();
    uint64_t hash = fnv_hash(1, path, strlen(path)), found = 0;
    char shown[PATH_SIZE];
    unsigned i = 0;

    /* Claim the first free slot for the path's hash. Give up if a slot has that hash, or none is free. */
    for (; shared != NULL && !atomic_compare_exchange_strong(&shared->named[i], &found, hash); found = 0) {
        if (found == hash || ++i == MONITOR_NAMED_MAX) {
            return;
        }
    }

    /* A process without a stderr, such as a worker of PHP-FPM, leaves the message to the monitor. */
    if (shared != NULL && has_stderr()) {
        dprintf(STDERR_FILENO, data_scope_is_set() ? "dust: " OUTSIDE_DATA "\n" : "dust: " OTHER_DATABASE "\n",
            printable(path, shown));
    } else if (shared != NULL) {
        snprintf(shared->to_name[i].path, MONITOR_NAME_SIZE, "%.*s", MONITOR_NAME_SIZE - 1, path);
        atomic_store(&shared->to_name[i].is_waiting, true);
    }
}

/* Names the database of a new journal or WAL, if it is no member and DUST_DB does not match it. `journal` is the
 * database's path with this suffix. */
static void name_if_not_replicated(const char *journal, const char *suffix)
{
    const char *list = getenv("DUST_DB");
    char path[PATH_SIZE];

    snprintf(path, sizeof path, "%.*s", (int)(strlen(journal) - strlen(suffix)), journal);
    if (list != NULL && !is_member(path) && !patterns_match(list, path) && strstr(path, DATA_SUFFIX "/") == NULL &&
        !is_in_command()) {
        name_once(path);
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

/* Adds a file that has just been opened to the table, if it is a member or should become one. */
static void start_watching(const char *path, int flags, int fd)
{
    const char *list = getenv("DUST_DB");
    bool is_already_member;
    struct stat st;
    unsigned i;

    if (ends_with(path, "-shm") || strstr(path, DATA_SUFFIX "/") != NULL || atomic_load(&n_files) >= FILES_MAX ||
        find(path, "") != NULL || fstat(fd, &st) != 0 || !S_ISREG(st.st_mode)) {
        return;
    }

    /* SQLite opens with O_NOFOLLOW, which tells it from other users of a member's file. */
    is_already_member = (flags & O_NOFOLLOW) != 0 && is_member(path);
    if (!is_already_member &&
        (list == NULL || getenv("DUST_BIND") == NULL || !patterns_match(list, path) || is_member(path))) {
        return;
    }

    /* Claim an entry, fill it in, and only then publish it by its state. */
    i = atomic_fetch_add(&n_files, 1);
    if (i < FILES_MAX) {
        files[i].pid = getpid();
        files[i].member_fd = is_already_member ? fd : -1;
        files[i].before = st;
        snprintf(files[i].path, sizeof files[i].path, "%s", path);
        atomic_store(&files[i].state, WATCHED);
    }
}

/* Looks at a successful open for signs of a SQLite without dust. */
static void opened(const char *path, int flags, int fd, void *caller)
{
    const char *suffix;
    struct watched *w;

    /* SQLite opens its files by short absolute paths, for reading and writing, and with O_CLOEXEC or O_NOFOLLOW. */
    if ((flags & O_ACCMODE) != O_RDWR || (flags & (O_CLOEXEC | O_NOFOLLOW)) == 0 || path[0] != '/' ||
        strlen(path) > DATABASE_PATH_MAX) {
        return;
    }
    suffix = ends_with(path, "-journal") ? "-journal" : ends_with(path, "-wal") ? "-wal" : NULL;
    if (suffix != NULL && (flags & O_CREAT) != 0) {
        name_if_not_replicated(path, suffix);
    }

    /* The opens of the SQLite that has dust need no watching. */
    if (atomic_load(&sqlite_with_dust) != NULL && library_of(caller) == atomic_load(&sqlite_with_dust)) {
        return;
    }
    if (suffix == NULL) {
        start_watching(path, flags, fd);
        return;
    }
    w = find(path, suffix);
    /* A program that has loaded dust itself writes the first page just before the file becomes a member. */
    if (w != NULL && w->member_fd < 0 && atomic_load(&w->state) == WATCHED &&
        dlsym(RTLD_DEFAULT, "sqlite3_dust_init") == NULL) {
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
    next_fcntl = (fcntl_fn)dlsym(RTLD_NEXT, "fcntl");
    next_fcntl64 = (fcntl_fn)dlsym(RTLD_NEXT, "fcntl64");
}

/* Gives a placeholder its real name if this open looks like SQLite creating that database. A SQLite without dust would
 * create a plain file in place of the member's, and write to it in silence. It may also load dust after the open.
 * dust's VFS opens only a file that exists. */
static void use_if_placeholder(const char *path, int flags)
{
    const int sqlites = O_RDWR | O_CREAT | O_NOFOLLOW;
    int saved = errno;

    if ((flags & (sqlites | O_EXCL | O_TRUNC)) == sqlites && path != NULL && path[0] == '/' && !is_in_command()) {
        (void)placeholder_use(path, NULL);
    }
    errno = saved;
}

static int open_and_watch(open_fn real, const char *path, int flags, int mode, void *caller)
{
    int fd, saved;

    use_if_placeholder(path, flags);
    fd = real(path, flags, mode);
    saved = errno;
    if (fd >= 0) {
        opened(path, flags, fd, caller);
    }
    errno = saved;
    writes_opened(path, flags, fd);
    return fd;
}

/* Called by tools/preload/open_calls.c. */
int inner_open(const char *path, int flags, int mode, void *caller);
int inner_open64(const char *path, int flags, int mode, void *caller);
INTERPOSE_INNER(open)
INTERPOSE_INNER(open64)

int inner_open(const char *path, int flags, int mode, void *caller)
{
    return open_and_watch(resolve(&next_open, "open"), path, flags, mode, caller);
}

int inner_open64(const char *path, int flags, int mode, void *caller)
{
    return open_and_watch(resolve(&next_open64, "open64"), path, flags, mode, caller);
}

/* Reports a member whose descriptor a SQLite without dust is about to lock. The open alone proves nothing: a program
 * may then load dust, which takes the connection over before it locks anything. */
static void locking(int fd)
{
    int saved = errno;

    for (struct watched *w = files; w < files + FILES_MAX && w < files + atomic_load(&n_files); w++) {
        if (atomic_load(&w->state) == WATCHED && w->member_fd == fd) {
            struct stat now;

            /* The descriptor's number may belong to another file by now. */
            if (fstat(fd, &now) == 0 && now.st_ino == w->before.st_ino &&
                dlsym(RTLD_DEFAULT, "sqlite3_dust_init") == NULL) {
                refusals_note(REFUSAL_OWN_SQLITE, w->path);
                report(w);
            }
            atomic_store(&w->state, REPORTED);
        }
    }
    errno = saved;
}

/* Calls the real fcntl(), after a look at each lock. Every command has at most one argument, which fits into a
 * pointer. */
static int lock_and_watch(fcntl_fn real, const char *name, int fd, int command, va_list args)
{
    if (real == NULL) {
        real = (fcntl_fn)dlsym(RTLD_NEXT, name);
    }
    if (command == F_SETLK) {
        locking(fd);
    }
    return real(fd, command, va_arg(args, void *));
}

/* Called by tools/preload/read_calls.c. */
int inner_fcntl(int fd, int command, ...);
int inner_fcntl64(int fd, int command, ...);
INTERPOSE_INNER(fcntl)
INTERPOSE_INNER(fcntl64)

int inner_fcntl(int fd, int command, ...)
{
    va_list args;
    int result;

    va_start(args, command);
    result = lock_and_watch(next_fcntl, "fcntl", fd, command, args);
    va_end(args);
    return result;
}

int inner_fcntl64(int fd, int command, ...)
{
    va_list args;
    int result;

    va_start(args, command);
    result = lock_and_watch(next_fcntl64, "fcntl64", fd, command, args);
    va_end(args);
    return result;
}

/* Reports at exit the watched files that have changed, which catches a SQLite that writes without a journal. */
__attribute__((destructor)) static void report_changed_files(void)
{
    for (unsigned i = 0; i < FILES_MAX; i++) {
        struct watched *w = &files[i];
        struct stat now;

        if (atomic_load(&w->state) == WATCHED && w->member_fd < 0 && w->pid == getpid() && stat(w->path, &now) == 0 &&
            (now.st_size != w->before.st_size || !is_same_time(now.st_mtim, w->before.st_mtim))) {
            report(w);
        }
    }
}
