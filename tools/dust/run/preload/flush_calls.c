#undef _FORTIFY_SOURCE
#undef _FILE_OFFSET_BITS
#include "tools/dust/run/preload/flush_calls.h"

#include <fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/dust/run/database_file/flush_request.h"
#include "tools/dust/run/database_file/mappings.h"
#include "tools/dust/run/preload/interpose.h"
#include "tools/dust/run/preload/program.h"
#include "vfs/util/fd.h"

#define DESCRIPTORS_MAX (1U << 20)
#define WORD_BITS 64U
#define SYNCHRONOUS_WRITE 0x6 /* RWF_DSYNC and RWF_SYNC */

/* A bit for each descriptor that is known not to be synchronous. */
static _Atomic uint64_t ordinary[DESCRIPTORS_MAX / WORD_BITS];

/* ---- requests ---- */

static bool is_watching_flushes(void)
{
    return program.has_files && !program.has_view;
}

/* Sends a request to the holder of the files, and waits for its answer. Returns 0 or an errno value. */
static int send_request(const struct flush_request *r, void *unused)
{
    int answer = flush_request_send(&(struct flush_sender){.first = program.member}, r);

    (void)unused;
    return flush_request_result(answer, program.token != 0 ? program.covered : NULL, r->path);
}

static int await_all_files(void)
{
    struct flush_request r;

    flush_request_init(&r, FLUSH_ALL, &(struct stat){.st_mode = 0});
    return send_request(&r, NULL);
}

/* Waits for the files that are mapped in a range, or for all files if the list of mappings cannot be read. */
static int await_mappings(void *address, size_t n)
{
    int list = mappings_open(0);

    if (list < 0) {
        return await_all_files();
    }
    return flush_request_for_mappings(list, (uintptr_t)address, n, send_request, NULL);
}

static bool describe(int dirfd, const char *path, int flags, struct stat *out)
{
    return syscall(SYS_newfstatat, (long)dirfd, path, out, (long)flags) == 0;
}

/* Returns 0 or an errno value. */
static int await_descriptor(int fd, enum flush_kind kind, const struct stat *st)
{
    struct flush_request r;

    flush_request_init(&r, kind, st);
    symlink_read(FD_LINK(fd), r.path, sizeof r.path);
    return send_request(&r, NULL);
}

/* `saved` is errno as the real call has left it. */
static long conclude(long result, int error, int saved)
{
    errno = error != 0 ? error : saved;
    return error != 0 ? -1 : result;
}

/* ---- notices ---- */

static void send_notice(enum flush_kind kind, const struct stat *st)
{
    struct flush_request r;

    flush_request_init(&r, kind, st);
    (void)send_request(&r, NULL);
}

void flush_calls_before_open(int dirfd, const char *path, int flags)
{
    int saved = errno;
    struct stat st;

    if (!is_watching_flushes() || (flags & O_ACCMODE) == O_RDONLY || (flags & (O_EXCL | O_PATH)) != 0) {
        return;
    }
    if (describe(dirfd, path, 0, &st) && S_ISREG(st.st_mode) && st.st_size >= LARGE_FILE_BYTES) {
        send_notice(flush_kind_of_open(flags), &st);
    }
    errno = saved;
}

void flush_calls_before_edit(int fd)
{
    int saved = errno;
    struct stat st;

    if (!is_watching_flushes()) {
        return;
    }
    if (describe(fd, "", AT_EMPTY_PATH, &st) && S_ISREG(st.st_mode) && st.st_size >= LARGE_FILE_BYTES) {
        send_notice(FLUSH_OPEN_READ_WRITE, &st);
    }
    errno = saved;
}

void flush_calls_before_new_flags(int fd, int flags)
{
    int saved = errno;

    if (is_watching_flushes() && (flags & O_APPEND) == 0 &&
        (syscall(SYS_fcntl, (long)fd, (long)F_GETFL) & O_APPEND) != 0) {
        flush_calls_before_edit(fd);
    }
    errno = saved;
}

static int allocate(int (*next)(int, int, off_t, off_t), int fd, int mode, off_t offset, off_t n)
{
    if (flush_fallocate_overwrites(mode)) {
        flush_calls_before_edit(fd);
    }
    return next(fd, mode, offset, n);
}

INTERPOSE(int, fallocate, (int fd, int mode, off_t offset, off_t n))
{
    return allocate(next_fallocate(), fd, mode, offset, n);
}

INTERPOSE(int, fallocate64, (int fd, int mode, off_t offset, off_t n))
{
    return allocate(next_fallocate64(), fd, mode, offset, n);
}

/* ---- synchronous writes ---- */

static uint64_t bit_of(int fd)
{
    return UINT64_C(1) << ((unsigned)fd % WORD_BITS);
}

int flush_calls_after_duplication(int fd)
{
    if (program.has_files && (unsigned)fd < DESCRIPTORS_MAX) {
        atomic_fetch_and(&ordinary[(unsigned)fd / WORD_BITS], ~bit_of(fd));
    }
    return fd;
}

int flush_calls_after_open(int fd, int flags)
{
    return (flags & O_DSYNC) != 0 ? flush_calls_after_duplication(fd) : fd;
}

static bool may_be_synchronous(int fd)
{
    return (unsigned)fd < DESCRIPTORS_MAX &&
           (atomic_load_explicit(&ordinary[(unsigned)fd / WORD_BITS], memory_order_relaxed) & bit_of(fd)) == 0;
}

static bool is_synchronous(int fd)
{
    long flags = syscall(SYS_fcntl, (long)fd, (long)F_GETFL);

    if (flags >= 0 && (flags & O_DSYNC) == 0) {
        atomic_fetch_or(&ordinary[(unsigned)fd / WORD_BITS], bit_of(fd));
    }
    return flags >= 0 && (flags & O_DSYNC) != 0;
}

/* Waits until a write is stored, if that was synchronous. `is_asked_for` says that the call's own flags make it so. */
static ssize_t await_write(ssize_t result, int fd, bool is_asked_for, void *caller)
{
    int saved = errno, error = 0;
    struct stat st;

    if (!is_asked_for && !is_synchronous(fd)) {
        return conclude(result, 0, saved);
    }
    if (describe(fd, "", AT_EMPTY_PATH, &st) && S_ISREG(st.st_mode) && !program_is_dust(caller)) {
        error = await_descriptor(fd, FLUSH_WRITES, &st);
    }
    return conclude(result, error, saved);
}

/* `flags` are those of pwritev2(). This is on the path of every write. */
static inline ssize_t after_write(ssize_t result, int fd, int flags, void *caller)
{
    bool is_asked_for = (flags & SYNCHRONOUS_WRITE) != 0;

    if (!program.has_files || result <= 0 || !(is_asked_for || may_be_synchronous(fd))) {
        return result;
    }
    return await_write(result, fd, is_asked_for, caller);
}

ssize_t flush_calls_after_copy(ssize_t result, int fd, void *caller)
{
    return after_write(result, fd, 0, caller);
}

/* NOLINTBEGIN(bugprone-macro-parentheses): the arguments are lists */
#define WRITE(name, parameters, arguments, flags)                                                                      \
    INTERPOSE(ssize_t, name, parameters)                                                                               \
    {                                                                                                                  \
        return after_write(next_##name() arguments, fd, flags, CALLER);                                                \
    }
/* NOLINTEND(bugprone-macro-parentheses) */
/* clang-format off */
WRITE(write, (int fd, const void *bytes, size_t n), (fd, bytes, n), 0)
WRITE(pwrite, (int fd, const void *bytes, size_t n, off_t at), (fd, bytes, n, at), 0)
WRITE(pwrite64, (int fd, const void *bytes, size_t n, off_t at), (fd, bytes, n, at), 0)
WRITE(writev, (int fd, const struct iovec *parts, int n), (fd, parts, n), 0)
WRITE(pwritev, (int fd, const struct iovec *parts, int n, off_t at), (fd, parts, n, at), 0)
WRITE(pwritev64, (int fd, const struct iovec *parts, int n, off_t at), (fd, parts, n, at), 0)
WRITE(pwritev2, (int fd, const struct iovec *parts, int n, off_t at, int how), (fd, parts, n, at, how), how)
WRITE(pwritev64v2, (int fd, const struct iovec *parts, int n, off_t at, int how), (fd, parts, n, at, how), how)

/* The C library's own writes do not come through this library. */
INTERPOSE(int, fflush, (FILE * stream))
/* clang-format on */
{
    int result = next_fflush()(stream), saved = errno, fd;

    if (!program.has_files || result != 0 || stream == NULL) {
        return result;
    }
    fd = fileno(stream);
    errno = saved;
    return after_write(1, fd, 0, CALLER) < 0 ? EOF : 0;
}

/* ---- flushes ---- */

int flush_calls_after_flush(int result, int fd, void *caller)
{
    int saved = errno, error = 0;
    struct stat st;

    if (result != 0 || !is_watching_flushes() || program_is_dust(caller)) {
        return (int)conclude(result, 0, saved);
    }
    if (describe(fd, "", AT_EMPTY_PATH, &st)) {
        int flags = (int)syscall(SYS_fcntl, (long)fd, (long)F_GETFL);

        error = await_descriptor(fd, flush_kind_of_descriptor(0, flags, &st), &st);
    }
    return (int)conclude(result, error, saved);
}

INTERPOSE(int, fsync, (int fd))
{
    return flush_calls_after_flush(next_fsync()(fd), fd, CALLER);
}

INTERPOSE(int, fdatasync, (int fd))
{
    return flush_calls_after_flush(next_fdatasync()(fd), fd, CALLER);
}

INTERPOSE(int, msync, (void *address, size_t n, int flags))
{
    int result = next_msync()(address, n, flags), saved = errno, error = 0;

    if (result == 0 && (flags & MS_SYNC) != 0 && is_watching_flushes() && !program_is_dust(CALLER)) {
        error = await_mappings(address, n);
    }
    return (int)conclude(result, error, saved);
}

static int after_flush_of_all(int result, void *caller)
{
    int saved = errno, error = 0;

    if (result == 0 && is_watching_flushes() && !program_is_dust(caller)) {
        error = await_all_files();
    }
    return (int)conclude(result, error, saved);
}

INTERPOSE(int, syncfs, (int fd))
{
    return after_flush_of_all(next_syncfs()(fd), CALLER);
}

/* Waits for all files in a child process, which can close descriptors in its own copy of the table to make room. */
static void await_all_files_in_child(void)
{
    sigset_t all, former;
    long child;

    /* The program must not notice the child, so it runs no signal or fork handlers and sends no SIGCHLD. */
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &former);
    child = syscall(SYS_clone, 0L, 0L, 0L, 0L, 0L);
    if (child == 0) {
        /* A request needs up to two descriptors. */
        syscall(SYS_close, (long)STDIN_FILENO);
        syscall(SYS_close, (long)STDOUT_FILENO);
        syscall(SYS_exit_group, (long)await_all_files());
    }
    pthread_sigmask(SIG_SETMASK, &former, NULL);
    while (child > 0 && waitpid((pid_t)child, NULL, __WALL) < 0 && errno == EINTR) {
    }
}

INTERPOSE(void, sync, (void))
{
    int saved = errno;

    next_sync()();

    /* sync() cannot report an error, so it has to wait even if this process has no descriptor left. */
    if (after_flush_of_all(0, CALLER) != 0) {
        await_all_files_in_child();
    }
    errno = saved;
}
