/* See watch.h.
 *
 * dust cannot be put into a SQLite that is compiled into the program, but that SQLite still calls the C library. Before it
 * changes a database, it takes the RESERVED lock, or opens the WAL. Without locks, it opens a journal. These calls fail for
 * a file that is to be replicated. The open of the database itself does not, because a program may load dust afterwards.
 *
 * A database that is not to be replicated is named once in each process, when its journal or WAL is created.
 *
 * These calls can come from any thread, from a signal handler and in a forked child, so nothing here takes a lock. A file
 * is never opened here, because closing it would drop the program's locks.
 *
 * Failure case: a SQLite with neither locks nor a journal is not noticed here, but by tools/dust/run/unseen_writes.h. */
#undef _FORTIFY_SOURCE   /* it would define open() inline */
#undef _FILE_OFFSET_BITS /* it would rename open() to open64() */
#include "tools/dust/run/preload/watch.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/preload/interpose.h"
#include "tools/dust/run/preload/program.h"
#include "tools/dust/run/preload/writes.h"
#include "tools/dust/run/view/sqlite_file.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/refusals.h"

#define NAMED_MAX 16U

typedef int (*open_fn)(const char *path, int flags, ...);
typedef int (*fcntl_fn)(int fd, int command, ...);

static _Atomic uint64_t named[NAMED_MAX]; /* hashes of the paths that stderr has named */
static void *_Atomic sqlite_with_dust;    /* the base address of that library */
static void *_Atomic next_open, *_Atomic next_open64, *_Atomic next_fcntl, *_Atomic next_fcntl64;

/* dlsym() is not safe in a signal handler. Another library's constructor can still call open() before this one runs. */
__attribute__((constructor)) static void resolve_early(void)
{
    interpose_find_next(&next_open, "open");
    interpose_find_next(&next_open64, "open64");
    interpose_find_next(&next_fcntl, "fcntl");
    interpose_find_next(&next_fcntl64, "fcntl64");
}

static void *library_of(void *address)
{
    Dl_info info;

    return dladdr(address, &info) != 0 ? info.dli_fbase : NULL;
}

void watch_registered_in(void *function)
{
    atomic_store(&sqlite_with_dust, library_of(function));
}

/* ---- messages ---- */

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

/* Claims a slot for the path. Returns false if the path has one already, or none is free. */
static bool is_named_for_first_time(const char *path)
{
    uint64_t hash = names_hash(path);

    for (unsigned i = 0; i < NAMED_MAX; i++) {
        uint64_t found = 0;

        if (atomic_compare_exchange_strong(&named[i], &found, hash)) {
            return true;
        }
        if (found == hash) {
            return false;
        }
    }
    return false;
}

static void report_refusal(const char *path)
{
    char shown[PATH_SIZE];

    if (is_named_for_first_time(path)) {
        refusals_note(REFUSAL_UNKNOWN_SQLITE, path);
        dprintf(STDERR_FILENO, "dust: %s may not write to %s, because it has its own SQLite. " NEEDS_FILTER "\n",
            program_invocation_short_name, printable(path, shown));
    }
}

static void report_local_database(const char *path)
{
    char shown[PATH_SIZE];

    if (program.patterns != NULL && !path_is_in_state(path) && is_named_for_first_time(path)) {
        dprintf(STDERR_FILENO, data_scope_is_set() ? "dust: " OUTSIDE_DATA "\n" : "dust: " OTHER_DATABASE "\n",
            printable(path, shown));
    }
}

/* ---- what is refused ---- */

static bool is_without_dust(void *caller)
{
    void *with_dust = atomic_load(&sqlite_with_dust);

    if (with_dust != NULL && library_of(caller) == with_dust) {
        return false;
    }
    return dlsym(RTLD_DEFAULT, "sqlite3_dust_init") == NULL; /* the program has not loaded dust itself either */
}

/* Without an address no file can become a member, and after `dust leave` all are plain. */
static bool has_cluster(void)
{
    if (program.member != NULL) {
        return names_is_member(program.member);
    }
    return getenv("DUST_BIND") != NULL;
}

static bool is_to_be_replicated(const char *path)
{
    return names_is_member(path) || (names_keeps_database(program.patterns, path) && has_cluster());
}

/* Judges the creation of a journal or a WAL. */
__attribute__((noinline)) static bool refuses_journal(const char *journal, void *caller)
{
    char path[PATH_SIZE];
    int saved = errno;
    bool is_refused = false;

    if (!program_enter(NULL)) {
        return false;
    }
    snprintf(path, sizeof path, "%.*s", (int)names_without_journal(journal), journal);
    if (!names_is_member(path) && !names_keeps_database(program.patterns, path)) {
        report_local_database(path);
    } else if (!names_is_member(path) && has_cluster() && is_without_dust(caller)) {
        report_refusal(path);
        is_refused = true;
    }
    return program_leave(is_refused, saved);
}

/* Judges a lock on a database. A member's file is read-only for a SQLite without dust, which therefore never asks for the
 * write lock. So the reason is given at its read lock. */
__attribute__((noinline)) static bool refuses_lock(int fd, const struct flock *lock, void *caller)
{
    bool is_to_write = lock->l_type == F_WRLCK && lock->l_start == LOCK_BYTE_RESERVED;
    bool is_to_read = lock->l_type == F_RDLCK && lock->l_start == LOCK_BYTE_PENDING;
    char path[PATH_SIZE];
    int saved = errno;
    bool cannot_write;

    if (!(is_to_write || is_to_read) || !program_enter(caller)) {
        return false;
    }
    if ((fcntl(fd, F_GETFL) & O_ACCMODE) != O_RDWR || !program_path_of(fd, path)) {
        return program_leave(false, saved);
    }
    cannot_write = is_to_write ? is_to_be_replicated(path) : names_is_member(path);
    if (!cannot_write || !is_without_dust(caller)) {
        return program_leave(false, saved);
    }
    report_refusal(path);
    return program_leave(is_to_write, saved);
}

/* ---- the calls ---- */

static int open_and_watch(open_fn real, const char *path, int flags, int mode, void *caller)
{
    int fd;

    if (names_creates_journal(path, flags) && refuses_journal(path, caller)) {
        errno = EPERM;
        return -1;
    }
    fd = real(path, flags, mode);
    writes_opened(path, flags, fd);
    return fd;
}

/* Called by tools/dust/run/preload/open_calls.c. */
int inner_open(const char *path, int flags, int mode, void *caller);
int inner_open64(const char *path, int flags, int mode, void *caller);
INTERPOSE_INNER(open)
INTERPOSE_INNER(open64)

int inner_open(const char *path, int flags, int mode, void *caller)
{
    return open_and_watch((open_fn)interpose_find_next(&next_open, "open"), path, flags, mode, caller);
}

int inner_open64(const char *path, int flags, int mode, void *caller)
{
    return open_and_watch((open_fn)interpose_find_next(&next_open64, "open64"), path, flags, mode, caller);
}

static int lock_and_watch(fcntl_fn real, int fd, int command, void *argument, void *caller)
{
    if (command == F_SETLK && argument != NULL && refuses_lock(fd, argument, caller)) {
        errno = EPERM;
        return -1;
    }
    return real(fd, command, argument);
}

/* Called by tools/dust/run/preload/read_calls.c. Every command has at most one argument, which fits into a pointer. */
int inner_fcntl(int fd, int command, void *argument, void *caller);
int inner_fcntl64(int fd, int command, void *argument, void *caller);
INTERPOSE_INNER(fcntl)
INTERPOSE_INNER(fcntl64)

int inner_fcntl(int fd, int command, void *argument, void *caller)
{
    return lock_and_watch((fcntl_fn)interpose_find_next(&next_fcntl, "fcntl"), fd, command, argument, caller);
}

int inner_fcntl64(int fd, int command, void *argument, void *caller)
{
    return lock_and_watch((fcntl_fn)interpose_find_next(&next_fcntl64, "fcntl64"), fd, command, argument, caller);
}
