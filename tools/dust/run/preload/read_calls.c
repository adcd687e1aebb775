#undef _FORTIFY_SOURCE
#undef _FILE_OFFSET_BITS
#include "tools/dust/run/preload/read_calls.h"

#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/preload/flush_calls.h"
#include "tools/dust/run/preload/interpose.h"
#include "tools/dust/run/preload/lock_calls.h"
#include "tools/dust/run/preload/opened.h"
#include "tools/dust/run/preload/program.h"
#include "vfs/util/tree.h"

#define CLONE_FILE 0x40049409UL /* FICLONE */
#define LOWEST_DESCRIPTORS 8

/* ---- reading ---- */

/* False, with errno, if the read is to fail. */
static bool may_read(int fd)
{
    int saved = errno, error;

    if (!opened_has(fd) || !program_enter(NULL)) {
        return true;
    }
    error = opened_before_read(fd);
    return program_leave(error, error != 0 ? error : saved) == 0;
}

static bool read_here(int fd, void *out, size_t n, off_t offset, ssize_t *n_read)
{
    int saved = errno;
    bool is_done;

    if (!program_enter(NULL)) {
        return false;
    }
    is_done = opened_read(fd, out, n, offset, n_read);
    return program_leave(is_done, is_done && *n_read < 0 ? errno : saved);
}

/* NOLINTBEGIN(bugprone-macro-parentheses): the arguments are lists */
#define READ(name, parameters, arguments, offset)                                                                      \
    INTERPOSE(ssize_t, name, parameters)                                                                               \
    {                                                                                                                  \
        ssize_t n_read = -1;                                                                                           \
                                                                                                                       \
        return opened_has(fd) && read_here(fd, out, n, offset, &n_read) ? n_read : next_##name() arguments;            \
    }
#define READ_ANY(type, failure, name, parameters, arguments)                                                           \
    INTERPOSE(type, name, parameters)                                                                                  \
    {                                                                                                                  \
        return !opened_has(fd) || may_read(fd) ? next_##name() arguments : (failure);                                  \
    }
#define COPY(name, parameters, arguments, to)                                                                          \
    INTERPOSE(ssize_t, name, parameters)                                                                               \
    {                                                                                                                  \
        return may_read(fd) ? flush_calls_after_copy(next_##name() arguments, to, CALLER) : -1;                        \
    }
/* NOLINTEND(bugprone-macro-parentheses) */

/* clang-format off */
READ(read, (int fd, void *out, size_t n), (fd, out, n), -1)
READ(__read_chk, (int fd, void *out, size_t n, size_t a), (fd, out, n, a), -1)
READ(pread, (int fd, void *out, size_t n, off_t a), (fd, out, n, a), a)
READ(pread64, (int fd, void *out, size_t n, off_t a), (fd, out, n, a), a)
READ(__pread_chk, (int fd, void *out, size_t n, off_t a, size_t b), (fd, out, n, a, b), a)
READ(__pread64_chk, (int fd, void *out, size_t n, off_t a, size_t b), (fd, out, n, a, b), a)
READ_ANY(ssize_t, -1, preadv2, (int fd, const void *a, int b, off_t c, int d), (fd, a, b, c, d))
READ_ANY(ssize_t, -1, preadv64v2, (int fd, const void *a, int b, off_t c, int d), (fd, a, b, c, d))
READ_ANY(ssize_t, -1, readv, (int fd, const void *a, int b), (fd, a, b))
READ_ANY(ssize_t, -1, preadv, (int fd, const void *a, int b, off_t c), (fd, a, b, c))
READ_ANY(ssize_t, -1, preadv64, (int fd, const void *a, int b, off_t c), (fd, a, b, c))
COPY(sendfile, (int a, int fd, off_t *b, size_t c), (a, fd, b, c), a)
COPY(sendfile64, (int a, int fd, off_t *b, size_t c), (a, fd, b, c), a)
COPY(splice, (int fd, off_t *a, int b, off_t *c, size_t d, unsigned e), (fd, a, b, c, d, e), b)
COPY(copy_file_range, (int fd, off_t *a, int b, off_t *c, size_t d, unsigned e), (fd, a, b, c, d, e), b)
READ_ANY(void *, MAP_FAILED, mmap, (void *a, size_t b, int c, int d, int fd, off_t e), (a, b, c, d, fd, e))
READ_ANY(void *, MAP_FAILED, mmap64, (void *a, size_t b, int c, int d, int fd, off_t e), (a, b, c, d, fd, e))

INTERPOSE(int, ioctl, (int fd, unsigned long request, long argument))
/* clang-format on */
{
    return request != CLONE_FILE || may_read((int)argument) ? next_ioctl()(fd, request, argument) : -1;
}

/* An unfinished snapshot has holes. */
static bool may_seek(int fd, int whence)
{
    return whence < SEEK_DATA || may_read(fd);
}

INTERPOSE(off_t, lseek, (int fd, off_t offset, int whence))
{
    return may_seek(fd, whence) ? next_lseek()(fd, offset, whence) : -1;
}

INTERPOSE(off_t, lseek64, (int fd, off_t offset, int whence))
{
    return may_seek(fd, whence) ? next_lseek64()(fd, offset, whence) : -1;
}

/* ---- streams ---- */

static bool needs_library(int fd)
{
    int saved = errno;

    return opened_has(fd) && program_enter(NULL) && program_leave(opened_needs_library(fd), saved);
}

static ssize_t read_for_stream(void *fd, char *out, size_t n)
{
    return read((int)(intptr_t)fd, out, n);
}

static int seek_for_stream(void *fd, off64_t *offset, int whence)
{
    *offset = lseek((int)(intptr_t)fd, *offset, whence);
    return *offset >= 0 ? 0 : -1;
}

static int close_for_stream(void *fd)
{
    return close((int)(intptr_t)fd);
}

/* The C library reads an ordinary stream's descriptor itself, so that needs a finished snapshot. But the sqlite3 shell, for one, only
 * looks at the header. So a large database gets a stream that reads through this library. Only glibc lets that have a descriptor. */
FILE *read_open_stream(int fd)
{
    const cookie_io_functions_t functions = {
        .read = read_for_stream, .seek = seek_for_stream, .close = close_for_stream};
    FILE *stream;

    if (!program.has_glibc || !needs_library(fd)) {
        return fdopen(fd, "r"); // NOLINT(clang-analyzer-unix.StdCLibraryFunctions): the caller has opened it
    }
    stream = fopencookie((void *)(intptr_t)fd, "r", functions); // NOLINT(performance-no-int-to-ptr)
    if (stream != NULL) {
        stream->_fileno = fd;
        stream->_wide_data = NULL; /* glibc leaves an invalid pointer, which freopen() would follow */
    }
    return stream;
}

int read_descriptor_of(FILE *stream)
{
    int saved = errno;
    int fd = opened_bits != 0 && stream != NULL ? fileno(stream) : -1;

    errno = saved;
    return fd;
}

/* ---- passing a descriptor on ---- */

bool read_may_pass_on(int fd)
{
    return may_read(fd);
}

INTERPOSE(FILE *, fdopen, (int fd, const char *mode))
{
    return read_may_pass_on(fd) ? next_fdopen()(fd, mode) : NULL;
}

static int note_duplicate(int fd, int other)
{
    int saved = errno;

    flush_calls_after_duplication(other);
    if (other < 0 || !opened_has(fd) || !program_enter(NULL)) {
        return other;
    }
    opened_duplicate(fd, other);
    return program_leave(other, saved);
}

INTERPOSE(int, dup, (int fd))
{
    return read_may_pass_on(fd) ? note_duplicate(fd, next_dup()(fd)) : -1;
}

INTERPOSE(int, dup3, (int fd, int other, int flags))
{
    return read_may_pass_on(fd) ? flush_calls_after_duplication(next_dup3()(fd, other, flags)) : -1;
}

/* watch.c takes the caller from the argument after the last. */
static int control(int (*next)(int, int, long, void *), int fd, int command, long argument, void *caller)
{
    if (command == F_SETFL) {
        flush_calls_before_new_flags(fd, (int)argument);
    }
    if (command != F_DUPFD && command != F_DUPFD_CLOEXEC) {
        return lock_is_allowed(fd, command, argument) ? next(fd, command, argument, caller) : -1;
    }
    return read_may_pass_on(fd) ? note_duplicate(fd, next(fd, command, argument, caller)) : -1;
}

INTERPOSE(int, fcntl, (int fd, int command, long argument, void *caller))
{
    caller = CALLER;
    return control(next_fcntl(), fd, command, argument, caller);
}

INTERPOSE(int, fcntl64, (int fd, int command, long argument, void *caller))
{
    caller = CALLER;
    return control(next_fcntl64(), fd, command, argument, caller);
}

INTERPOSE(int, posix_spawn_file_actions_adddup2, (void *actions, int fd, int other))
{
    return read_may_pass_on(fd) ? next_posix_spawn_file_actions_adddup2()(actions, fd, other) : errno;
}

/* Prepares each descriptor that a message passes to another process, and returns false if one cannot be passed. In musl
 * the lengths have 32 bits, and the rest is padding. */
static bool may_send(const struct msghdr *message)
{
    const char *bytes = message->msg_control;
    size_t size = (uint32_t)message->msg_controllen;
    struct cmsghdr part;

    for (size_t at = 0, len; at + sizeof part <= size; at += CMSG_ALIGN(len)) {
        memcpy(&part, bytes + at, sizeof part);
        len = (uint32_t)part.cmsg_len;
        if (len < sizeof part || len > size - at) {
            break;
        }
        if (part.cmsg_level != SOL_SOCKET || part.cmsg_type != SCM_RIGHTS) {
            continue;
        }
        for (size_t i = sizeof part; i + sizeof(int) <= len; i += sizeof(int)) {
            int fd;

            memcpy(&fd, bytes + at + i, sizeof fd);
            if (!read_may_pass_on(fd)) {
                return false;
            }
        }
    }
    return true;
}

INTERPOSE(ssize_t, sendmsg, (int socket, const struct msghdr *message, int flags))
{
    return opened_bits == 0 || may_send(message) ? next_sendmsg()(socket, message, flags) : -1;
}

static void note_if_database(int fd)
{
    char file[PATH_SIZE];

    opened_finish_inherited(fd);
    if (!program_path_of(fd, file) || !names_is_database(file)) {
        return;
    }
    if (fcntl(fd, F_GETFD) == 0 && (fcntl(fd, F_GETFL) & (O_ACCMODE | O_PATH)) == O_RDONLY) {
        opened_inherit(fd, file);
    }
}

static bool is_output(int fd)
{
    return fd == STDOUT_FILENO || fd == STDERR_FILENO;
}

/* Returns true only if it is certain that no descriptor but the output is a regular file's. Since Linux 6.2, the size
 * of /proc/self/fd is the number of descriptors, which is much quicker to get than their list. */
static bool has_inherited_no_file(void)
{
    struct stat st;
    off_t n_left;

    if (stat("/proc/self/fd", &st) != 0 || st.st_size == 0 || st.st_size > LOWEST_DESCRIPTORS) {
        return false;
    }
    n_left = st.st_size;
    for (int fd = 0; fd < LOWEST_DESCRIPTORS && n_left > 0; fd++) {
        if (fstat(fd, &st) != 0) {
            continue;
        }
        if (S_ISREG(st.st_mode) && !is_output(fd)) {
            return false;
        }
        n_left--;
    }
    return n_left == 0;
}

static void look_at_all(void)
{
    for (struct dir_reader d = {.stream = opendir("/proc/self/fd")}; dir_read(&d, true);) {
        int fd = (int)strtol(d.name, NULL, 10);

        if (!is_output(fd) && fd != dirfd(d.stream)) {
            note_if_database(fd);
        }
    }
}

/* Looks through the inherited descriptors at the program's start, because one may be of a member's own file. Its
 * standard input is an ordinary stream. */
__attribute__((constructor)) static void look_at_inherited(void)
{
    int saved = errno;

    if (!program_enter(NULL)) {
        return;
    }
    if (!has_inherited_no_file()) {
        look_at_all();
    }
    program_leave(0, 0);
    (void)read_may_pass_on(STDIN_FILENO);
    errno = saved;
}
