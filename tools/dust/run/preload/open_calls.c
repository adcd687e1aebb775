/* open_calls - a program's opens of a database's path that do not come from SQLite, and its calls on their descriptors. */
#undef _FORTIFY_SOURCE
#undef _FILE_OFFSET_BITS
#include <fcntl.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "tools/dust/common/local_files.h"
#include "tools/dust/run/database_file/helper.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/database_file/pending.h"
#include "tools/dust/run/database_file/sqlite_opens.h"
#include "tools/dust/run/preload/command_mark.h"
#include "tools/dust/run/preload/flush_calls.h"
#include "tools/dust/run/preload/interpose.h"
#include "tools/dust/run/preload/lock_calls.h"
#include "tools/dust/run/preload/marked_opens.h"
#include "tools/dust/run/preload/opened.h"
#include "tools/dust/run/preload/program.h"
#include "tools/dust/run/preload/read_calls.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/open_sign.h"
#include "vfs/paths/placeholder.h"
#include "vfs/paths/refusals.h"
#include "vfs/util/fd.h"

#define NOT_SQLITES O_NOCTTY /* for the view, which now gets an absolute path */

/* ---- opening ---- */

enum outcome {
    OPEN_PASSED_ON, /* to the C library, and so to the view */
    OPEN_DATABASE,
    OPEN_OTHER_FILE,
};

static bool may_be_database(int dirfd, const char *path, int flags)
{
    return program_knows_file(dirfd, path) || ((flags & O_NOFOLLOW) == 0 && program_is_link(dirfd, path));
}

static int fail(int fd, int error)
{
    fd_close(fd);
    errno = error;
    return -1;
}

static int open_staged(const char *file, int flags)
{
    struct helper_answer answer = helper_ask(HELPER_OVERWRITE, file, NULL, flags);
    int fd_flags = (flags & O_CLOEXEC) != 0 ? FD_CLOEXEC : 0;

    if (answer.fd < 0) {
        int error = answer.error > 0 ? answer.error : EIO;

        return fail(-1, error);
    }
    fcntl(answer.fd, F_SETFD, fd_flags);
    return answer.fd;
}

/* A file under a new name is written in place. Nothing waits for its note but the cluster, so the open goes on without one. */
static int open_in_place(const char *file, int flags, int mode, struct pending *p)
{
    int fd = open(file, flags | NOT_SQLITES, mode);
    const char *member;

    if (fd < 0) {
        return fd;
    }
    snprintf(p->path, sizeof p->path, "%s", file);
    member = placeholder_exists(file) ? file : program.member;
    (void)pending_begin(member, p, fd);
    return fd;
}

static bool needs_staging(const char *file)
{
    if (names_is_journal(file)) {
        return true;
    }
    return names_is_member(file) && !placeholder_exists(file);
}

/* Opens a database's path for a new content: through the view, as a staging file, or in place. Returns a descriptor, or
 * -1 with errno. */
static int open_to_write(const char *file, int flags, int mode)
{
    struct pending p = {.token = program.token, .run = program.run, .writer = getpid()};
    bool is_staged, keeps_content;
    int error = 0, fd;

    /* An earlier file at this path may be waiting to become a database, which changes how it has to be opened. */
    if (!program.has_view && !names_is_database(file)) {
        error = program_settle(PENDING_POLL, file);
    }
    is_staged = needs_staging(file);
    if (error != 0) {
        return fail(-1, error);
    }
    if (program.has_view) {
        fd = open(file, flags | NOT_SQLITES, mode);
    } else if (is_staged) {
        fd = open_staged(file, flags);
    } else {
        fd = open_in_place(file, flags, mode, &p);
    }
    if (fd < 0) {
        return fd;
    }

    /* Without O_TRUNC, a later ftruncate() to 0 has to count as one (may_truncate). */
    keeps_content = is_staged && (flags & O_TRUNC) == 0;
    opened_for_writing(fd, keeps_content ? file : NULL);
    return fd;
}

/* This library's own open() for reading would pass the view's filter. */
static int open_trapped(const char *file, int flags, int mode)
{
    int fd, lowest;

    while ((fd = (int)syscall(SYS_openat, (long)AT_FDCWD, file, (long)flags, (long)mode)) < 0 && errno == EINTR) {
    }

    /* Only an unfinished snapshot needs the view's number, whose calls are trapped. */
    if (fd < 0 || !opened_is_finished_snapshot(fd)) {
        return fd;
    }
    lowest = fcntl(fd, (flags & O_CLOEXEC) != 0 ? F_DUPFD_CLOEXEC : F_DUPFD, 0);
    (void)fail(fd, errno);
    return lowest;
}

/* Opens a member's file for a reader that is not SQLite, and puts a snapshot in its place (opened.h). */
static int open_to_read(const char *file, int flags, int mode)
{
    int error = program_settle(PENDING_USE, file), fd;

    if (error == 0 && names_is_deleted(file)) {
        error = (flags & O_CREAT) != 0 && unlink(DATA_FILE(file, DATA_DELETED)) == 0 ? 0 : ENOENT;
    }
    if (error != 0) {
        return fail(-1, error);
    }
    fd = program.has_view ? open_trapped(file, flags | NOT_SQLITES, mode) : open(file, flags | NOT_SQLITES, mode);
    open_sign_give(file);
    error = fd >= 0 && !placeholder_exists(file) ? opened_for_reading(fd, file, flags) : 0;
    return error == 0 ? fd : fail(fd, error);
}

/* The memory after a path need not be mapped. Only the view has made sure that a sandbox allows this call. */
static bool read_memory(const void *unused, uint64_t address, void *out, size_t n)
{
    struct iovec to = {out, n}, from = {(void *)(uintptr_t)address, n}; /* NOLINT(performance-no-int-to-ptr) */

    (void)unused;
    return program.has_view && syscall(SYS_process_vm_readv, (long)getpid(), &to, 1L, &from, 1L, 0L) == (long)n;
}

/* Returns whether the open may come from a SQLite without dust, which needs the real file or the view. For a reader of
 * the real file, it brings that up to date. */
static bool is_like_sqlites(const char *path, const char *file, int flags)
{
    const struct opener_memory memory = {.read = read_memory};

    if ((flags & O_EXCL) != 0 || opener_of(memory, (uintptr_t)path, path, flags) == OPENER_OTHER) {
        return false;
    }
    if (!program.has_view && (flags & O_ACCMODE) == O_RDONLY && program_settle(PENDING_POLL, file) == 0) {
        (void)lock_prepare_real_file(file);
    }
    return true;
}

/* Makes the open if the path is a database's and the opener is not SQLite. *fd is set for OPEN_DATABASE. */
static enum outcome open_database(int dirfd, const char *path, int flags, int mode, int *fd)
{
    char file[PATH_SIZE];

    if (!program_resolve(dirfd, path, (flags & (O_NOFOLLOW | O_EXCL)) == 0, file) ||
        is_like_sqlites(path, file, flags)) {
        return OPEN_PASSED_ON;
    }
    if (pending_is_due(flags) &&
        (names_is_member(file) || names_is_journal(file) || names_is_wanted(program.patterns, file))) {
        *fd = open_to_write(file, flags, mode);
        return OPEN_DATABASE;
    }
    if (!pending_is_due(flags) && names_is_member(file)) {
        *fd = open_to_read(file, flags, mode);
        return OPEN_DATABASE;
    }
    return OPEN_OTHER_FILE;
}

/* Calls open_database, after the cheap tests that rule out most files. *fd is set for OPEN_DATABASE. */
static enum outcome look_at_open(int dirfd, const char *path, int flags, int mode, void *caller, int *fd)
{
    enum outcome outcome;
    int saved = errno;

    if ((flags & (O_PATH | O_DIRECTORY)) != 0 || !may_be_database(dirfd, path, flags)) {
        return OPEN_OTHER_FILE;
    }
    if (!program_enter(caller)) {
        return OPEN_PASSED_ON;
    }
    outcome = open_database(dirfd, path, flags, mode, fd);
    program_leave(0, outcome == OPEN_DATABASE && *fd < 0 ? errno : saved);
    return outcome;
}

/* The view refuses this itself. */
static bool refuses_to_create(int dirfd, const char *path, int flags, void *caller)
{
    char file[PATH_SIZE];
    int saved = errno;

    if (program.has_view || program.has_dust || !names_may_create_reserved(path, flags) || !program_enter(caller)) {
        return false;
    }
    if (!program_resolve(dirfd, path, false, file) || !names_is_reserved(file)) {
        return program_leave(false, saved);
    }
    dprintf(STDERR_FILENO, "dust: " RESERVED_NAME "\n", file);
    return program_leave(true, saved);
}

/* `mv` and `cp` open their target to learn whether it is a directory. */
static int hide_folder(int fd, const char *path, int flags, void *caller)
{
    int saved = errno;
    struct stat st;

    if (fd < 0 || (flags & O_DIRECTORY) == 0 || !program_may_be_folder(path) || !program_enter(caller)) {
        return fd;
    }
    if (fstat(fd, &st) == 0 && program_is_members_folder(&st) && program_is_folder_deleted()) {
        return program_leave(fail(fd, ENOENT), ENOENT);
    }
    return program_leave(fd, saved);
}

__attribute__((noinline)) static void note_unknown_sqlite(const char *journal)
{
    char file[PATH_SIZE];

    snprintf(file, sizeof file, "%.*s", (int)names_without_journal(journal), journal);
    refusals_note(REFUSAL_UNKNOWN_SQLITE, file);
}

/* Returns whether SQLite is about to write to a plain file below the directory of --data, and says why that is refused.
 * The view does this for the opens that it sees. */
static bool refuses_journal(const char *path, int flags)
{
    int saved = errno;
    bool is_refused;

    if (!data_scope_is_set() || path == NULL || !program_enter(NULL)) {
        return false;
    }
    is_refused = names_is_journal_of_plain_file(path, flags);
    if (is_refused) {
        note_unknown_sqlite(path);
        dprintf(STDERR_FILENO, "dust: " PLAIN_FILE_WRITTEN "%s\n", (int)names_without_journal(path), path,
            program.has_view ? PLAIN_FILE_REMEDY : "If the program has its own SQLite, it needs the view");
    }
    return program_leave(is_refused, saved);
}

/* Returns whether the extension's SQLite creates the journal of a database that stays on this machine. The view has to see
 * that open, so that the log names the database. */
__attribute__((noinline)) static bool creates_local_journal(const char *path, int flags)
{
    char file[PATH_SIZE];
    int saved = errno;
    bool is_local;

    if (program.patterns == NULL || !names_creates_journal(path, flags) || !program_enter(NULL)) {
        return false;
    }
    snprintf(file, sizeof file, "%.*s", (int)names_without_journal(path), path);
    is_local = !names_is_member(file) && !names_keeps_database(program.patterns, file) && !path_is_in_state(file);
    return program_leave(is_local, saved);
}

/* The view does not see this open, so it cannot note a database that stays on this machine. */
static int open_for_extension(int dirfd, const char *path, int flags, int mode)
{
    int fd = marked_open_for_extension(dirfd, path, flags, mode);
    int saved = errno;

    if (fd < 0 || (flags & O_ACCMODE) == O_RDONLY || path[0] != '/' || !program_enter(NULL)) {
        return fd;
    }
    if (program.member != NULL && !local_files_ignores_name(path) && strstr(path, DATA_SUFFIX "/") == NULL) {
        local_files_note(program.member, program.patterns, path, flags);
    }
    return program_leave(fd, saved);
}

/* Gives a placeholder its real name if this open looks like SQLite creating that database. Its own VFS would
 * create a plain file in place of the member's. The program may also load dust after the open. dust's VFS opens only a file that
 * exists. */
static void use_if_placeholder(const char *path, int flags)
{
    const int sqlites = O_RDWR | O_CREAT | O_NOFOLLOW;
    int saved = errno;

    if ((flags & (sqlites | O_EXCL | O_TRUNC)) == sqlites && path != NULL && path[0] == '/' && !is_in_command()) {
        (void)placeholder_use(path, NULL);
    }
    errno = saved;
}

/* Handles an open that this library has to make or refuse itself, and sets *fd. Returns false if the C library is to
 * open it. */
static bool open_here(int dirfd, const char *path, int flags, int mode, void *caller, int *fd)
{
    bool is_extension = program_is_extension(caller);
    enum outcome outcome;

    flush_calls_before_open(dirfd, path, flags);
    if (refuses_to_create(dirfd, path, flags, caller) ||
        ((is_extension || !program.has_view) && refuses_journal(path, flags))) {
        *fd = fail(-1, EPERM);
        return true;
    }
    if (is_extension || !program.has_view) {
        use_if_placeholder(path, flags);
    }
    if (is_extension && creates_local_journal(path, flags)) {
        return false;
    }
    if (is_extension) {
        program.has_sqlite = true;
        *fd = open_for_extension(dirfd, path, flags, mode);
        return true;
    }
    outcome = look_at_open(dirfd, path, flags, mode, caller, fd);
    if (outcome == OPEN_PASSED_ON && (flags & O_NOFOLLOW) != 0) {
        program.has_sqlite = true;
    }
    if (outcome == OPEN_OTHER_FILE && marked_open(dirfd, path, flags, fd)) {
        *fd = hide_folder(*fd, path, flags, caller);
        return true;
    }
    if (outcome == OPEN_OTHER_FILE) {
        return marked_create(dirfd, path, flags, mode, fd);
    }
    return outcome == OPEN_DATABASE;
}

/* The mode is passed on as the register that it came in. watch.c takes the caller from the one after it. */
#define OPEN(name)                                                                                                     \
    INTERPOSE(int, name, (const char *path, int flags, int mode, void *caller))                                        \
    {                                                                                                                  \
        int fd;                                                                                                        \
                                                                                                                       \
        caller = CALLER;                                                                                               \
        if (!open_here(AT_FDCWD, path, flags, mode, caller, &fd)) {                                                    \
            fd = hide_folder(next_##name()(path, flags, mode, caller), path, flags, caller);                           \
        }                                                                                                              \
        return flush_calls_after_open(fd, flags);                                                                      \
    }
#define OPEN_AT(name)                                                                                                  \
    INTERPOSE(int, name, (int dirfd, const char *path, int flags, int mode))                                           \
    {                                                                                                                  \
        int fd;                                                                                                        \
                                                                                                                       \
        if (!open_here(dirfd, path, flags, mode, CALLER, &fd)) {                                                       \
            fd = hide_folder(next_##name()(dirfd, path, flags, mode), path, flags, CALLER);                            \
        }                                                                                                              \
        return flush_calls_after_open(fd, flags);                                                                      \
    }
#define CREATE(name)                                                                                                   \
    INTERPOSE(int, name, (const char *path, int mode))                                                                 \
    {                                                                                                                  \
        int flags = O_WRONLY | O_CREAT | O_TRUNC, fd;                                                                  \
                                                                                                                       \
        return open_here(AT_FDCWD, path, flags, mode, CALLER, &fd) ? fd : next_##name()(path, mode);                   \
    }
/* clang-format off */
OPEN(open) OPEN(open64) OPEN(__open_2) OPEN(__open64_2)
OPEN_AT(openat) OPEN_AT(openat64) OPEN_AT(__openat_2) OPEN_AT(__openat64_2)
CREATE(creat) CREATE(creat64)

static int flags_of(const char *mode)
/* clang-format on */
{
    int flags = mode[0] == 'r' ? O_RDONLY : O_WRONLY | O_CREAT | (mode[0] == 'w' ? O_TRUNC : O_APPEND);

    for (const char *c = mode + 1; *c != '\0' && *c != ','; c++) {
        flags = *c == '+' ? (flags & ~O_ACCMODE) | O_RDWR : flags | (*c == 'x' ? O_EXCL : *c == 'e' ? O_CLOEXEC : 0);
    }
    return flags;
}

/* Does fdopen() do the same for this mode as fopen()? */
static bool is_usual_mode(const char *mode)
{
    return mode != NULL && mode[strspn(mode, "rbte")] == '\0';
}

/* Does for fopen() what open_here does for open(). Returns false if the C library is to open it, and otherwise sets
 * *stream. */
static bool open_stream(const char *path, const char *mode, bool may_mark, void *caller, FILE **stream)
{
    int flags = mode != NULL && mode[0] != '\0' ? flags_of(mode) : O_PATH, fd = -1;
    enum outcome outcome;

    flush_calls_before_open(AT_FDCWD, path, flags);
    outcome = look_at_open(AT_FDCWD, path, flags, 0666, caller, &fd);
    if (outcome != OPEN_DATABASE &&
        !(outcome == OPEN_OTHER_FILE && may_mark && marked_open(AT_FDCWD, path, flags, &fd))) {
        return false;
    }
    if (fd < 0) {
        *stream = NULL;
        return true;
    }
    *stream = pending_is_due(flags) ? fdopen(fd, mode) : read_open_stream(fd);
    if (*stream == NULL) {
        fail(fd, errno);
    }
    return true;
}

/* Finishes freopen(): `stream` keeps its descriptor's number, and gets the file of `other`, which is closed. */
static FILE *reopen(FILE *(*next)(const char *, const char *, FILE *), FILE *other, const char *mode, FILE *stream)
{
    stream = other != NULL ? next("/dev/null", mode[0] == 'r' ? "r" : "w", stream) : NULL;
    if (stream != NULL && dup2(fileno(other), fileno(stream)) < 0) {
        stream = NULL;
    }
    if (other != NULL) {
        fclose(other);
    }
    return stream;
}

#define OPEN_STREAM(name, again)                                                                                       \
    INTERPOSE(FILE *, name, (const char *path, const char *mode))                                                      \
    {                                                                                                                  \
        FILE *stream;                                                                                                  \
                                                                                                                       \
        return open_stream(path, mode, is_usual_mode(mode), CALLER, &stream) ? stream : next_##name()(path, mode);     \
    }                                                                                                                  \
    INTERPOSE(FILE *, again, (const char *path, const char *mode, FILE *stream))                                       \
    {                                                                                                                  \
        FILE *other;                                                                                                   \
                                                                                                                       \
        return open_stream(path, mode, false, CALLER, &other) ? reopen(next_##again(), other, mode, stream)            \
                                                              : next_##again()(path, mode, stream);                    \
    }
OPEN_STREAM(fopen, freopen)
OPEN_STREAM(fopen64, freopen64)

/* ---- locking and truncating ---- */

INTERPOSE(int, flock, (int fd, int operation))
{
    int saved = errno;

    if (opened_has(fd) && program_enter(NULL)) {
        fd = program_leave(opened_for_lock(fd), saved);
    }
    return next_flock()(fd, operation);
}

/* Treats ftruncate() to 0 on a database as an open with O_TRUNC. Returns false, with errno, if the call is to fail.
 * .NET, for one, opens the target of a copy without O_TRUNC, locks it, and only then empties it. */
static bool may_truncate(int fd, off_t size)
{
    int saved = errno, error = 0, other;
    const char *path;

    flush_calls_before_edit(fd);
    if (size != 0 || !opened_has(fd) || !program_enter(NULL)) {
        return true;
    }
    path = opened_path_to_change(fd);
    if (path != NULL) {
        other = open_to_write(path, O_RDWR | O_TRUNC | O_CLOEXEC | (fcntl(fd, F_GETFL) & O_APPEND), 0);
        error = other >= 0 ? opened_turn_to_writing(fd, other) : errno;
    }
    return program_leave(error, error != 0 ? error : saved) == 0;
}

INTERPOSE(int, ftruncate, (int fd, off_t size))
{
    return may_truncate(fd, size) ? next_ftruncate()(fd, size) : -1;
}

INTERPOSE(int, ftruncate64, (int fd, off_t size))
{
    return may_truncate(fd, size) ? next_ftruncate64()(fd, size) : -1;
}

/* ---- closing ---- */

static int finish(int fd, int (*close_it)(void *ctx), void *ctx)
{
    int saved = errno, error = opened_close(fd, close_it, ctx);

    return program_leave(error == 0 ? 0 : -1, error == 0 ? saved : error);
}

static int close_descriptor(void *fd)
{
    return close(*(int *)fd);
}

static int close_stream(void *stream)
{
    return fclose(stream);
}

INTERPOSE(int, close, (int fd))
{
    return opened_has(fd) && program_enter(NULL) ? finish(fd, close_descriptor, &fd) : next_close()(fd);
}

INTERPOSE(int, fclose, (FILE * stream))
{
    int fd = read_descriptor_of(stream);

    return opened_has(fd) && program_enter(NULL) ? finish(fd, close_stream, stream) : next_fclose()(stream);
}

static int duplicate(void *fds)
{
    return dup2(((int *)fds)[0], ((int *)fds)[1]) >= 0 ? 0 : -1;
}

/* Follows a database's descriptor through dup2(). A shell gives the descriptor to another program, which knows nothing
 * of it. Afterwards it puts its own back, which may be the last close of a file that was written. That cannot fail any
 * more. */
INTERPOSE(int, dup2, (int fd, int other))
{
    int saved = errno, error;

    if (!read_may_pass_on(fd)) {
        return -1;
    }
    if (fd == other || !(opened_has(fd) || opened_has(other)) || !program_enter(NULL)) {
        return flush_calls_after_duplication(next_dup2()(fd, other));
    }
    error = opened_close_unasked(other, duplicate, (int[]){fd, other});
    flush_calls_after_duplication(other);
    if (error == 0 && opened_is_written(fd)) {
        opened_for_writing(other, NULL);
    }
    return program_leave(error == 0 ? other : -1, error == 0 ? saved : error);
}

/* This program may be the one that a shell has redirected. */
__attribute__((constructor)) static void look_at_output(void)
{
    char file[PATH_SIZE];
    int saved = errno;

    if (!program_enter(NULL)) {
        return;
    }
    if (program_has_pending() && program_path_of(STDOUT_FILENO, file) &&
        (strstr(file, DATA_SUFFIX "/" DATA_WRITES "/") != NULL || pending_has_note(program.member, file))) {
        opened_for_writing(STDOUT_FILENO, NULL);
    }
    program_leave(0, saved);
}
