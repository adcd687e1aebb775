#include "tools/dust/run/view/file_calls.h"

#include <errno.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/dust/run/database_file/snapshot.h"
#include "tools/dust/run/view/fail_closed.h"
#include "tools/dust/run/view/flushes.h"
#include "tools/dust/run/view/listing.h"
#include "tools/dust/run/view/path_calls.h"
#include "tools/dust/run/view/readers.h"
#include "tools/dust/run/view/real_file.h"
#include "tools/dust/run/view/sqlite_file.h"
#include "tools/dust/run/view/status_page.h"
#include "tools/dust/run/view/writers.h"

#define ALL_BYTES ((uint64_t)INT64_MAX)

struct target {
    struct view_entry *shown;
    enum view_file file;
};

/* If the descriptor is a view's, t->shown is to be given back. Otherwise that is NULL, and this returns the answer. */
static int64_t identify(struct view_table *list, const struct caller *c, int fd, struct target *t)
{
    struct stat st;

    *t = (struct target){.shown = NULL};
    if (!caller_stat(c, fd, &st)) {
        return errno == ENOENT ? -EBADF : fail_closed(list, c, errno);
    }
    t->shown = view_table_with(list, &st, &t->file);
    return ANSWER_PASS;
}

/* Copies a result to the caller. Returns an answer. */
static int64_t reply(struct view_table *list, const struct caller *c, uint64_t address, const void *bytes, size_t n)
{
    if (caller_write(c, address, bytes, n)) {
        return 0;
    }
    return errno == EFAULT ? -EFAULT : fail_closed(list, c, errno);
}

/* ---- locks ---- */

/* Answers F_GETLK, with another answer wherever the true one would mislead SQLite. */
static int64_t test_lock(struct view_table *list, const struct caller *c, struct target t, struct flock lock)
{
    int error = 0;

    if (t.file == VIEW_INDEX && lock.l_start == WAL_LOCK_IN_USE && view_knows_locker(t.shown->view, c)) {
        /* Recent SQLite versions leave WAL mode only if no other process uses the WAL index, so the view hides its own
         * lock from them. A connection that is opening the index makes the same call, but holds no lock yet, and gets the
         * true answer. The lock on the database file keeps other connections out. */
        lock.l_type = F_UNLCK;
    } else if (t.file == VIEW_DATABASE && lock.l_start == LOCK_BYTE_RESERVED) {
        lock.l_type = F_WRLCK; /* so that SQLite does not take the journal of the member's checkpoint for a hot one */
    } else {
        error = view_test_lock(t.shown->view, c, t.file, &lock);
    }
    return error == 0 ? reply(list, c, c->args[2], &lock, sizeof lock) : -error;
}

static int64_t take_lock(const struct caller *c, struct target t, const struct flock *lock)
{
    int error = view_note_lock(t.shown->view, c, t.file, lock);

    return -(error == 0 ? view_lock(t.shown->view, c, t.file, lock) : error);
}

/* SQLite's read lock, or its read of the counter, on a descriptor that is not a view's. If it becomes one, the result is as that of `identify`. */
static int64_t lock_other_file(struct view_table *list, const struct caller *c, struct target *t)
{
    struct reader reader;

    if (!reader_identify(list, c, (int)c->args[0], &reader) || (c->call != SYS_fcntl && !reader.is_snapshot)) {
        return ANSWER_PASS;
    }
    if (!reader_may_be_sqlite(&reader)) {
        return reader_lock(&reader, true);
    }
    return path_open_view_at(list, c, reader.path, reader.fd) >= 0 ? identify(list, c, reader.fd, t) : -EIO;
}

/* Answers an fcntl that takes, releases or tests a lock. */
static int64_t on_lock(struct view_table *list, const struct caller *c, bool is_test)
{
    struct flock lock;
    struct target t;
    int64_t answer;

    if (!caller_read(c, c->args[2], &lock, sizeof lock)) {
        return errno == EFAULT ? -EFAULT : fail_closed(list, c, errno);
    }
    answer = identify(list, c, (int)c->args[0], &t);

    /* A process that was taken for a plain reader may show by this lock that it is SQLite. */
    if (t.shown == NULL && answer == ANSWER_PASS && !is_test && lock_begins_read(&lock)) {
        answer = lock_other_file(list, c, &t);
    }
    if (t.shown == NULL) {
        return answer;
    }
    answer = is_test ? test_lock(list, c, t, lock) : take_lock(c, t, &lock);
    view_table_put(t.shown);
    return answer;
}

/* ---- data ---- */

/* Puts the member's real file in the place of the view's, if the caller has loaded dust. Returns whether it has done
 * so. A program may load dust after it has opened the database. dust then reads the header, and needs the real file. */
static bool hand_back(const struct caller *c, const struct view_entry *s)
{
    bool is_handed_back = caller_has_dust(c) && view_count_open(s->view, c, VIEW_WAL, 1) == 0 &&
                          view_count_open(s->view, c, VIEW_JOURNAL, 1) == 0 &&
                          real_file_give(c, s->path, (int)c->args[0], O_CLOEXEC, false) >= 0;

    if (is_handed_back) {
        view_forget_descriptor(s->view, c);
    }
    return is_handed_back;
}

static bool find_offset(const struct caller *c, uint64_t *offset)
{
    *offset = c->args[3];
    return (c->call != SYS_read && c->call != SYS_write) || caller_offset(c, (int)c->args[0], offset);
}

static int64_t on_write(struct view_table *list, const struct caller *c, struct target t)
{
    uint8_t bytes[PAGE_SIZE_MAX];
    size_t n = c->args[2] < sizeof bytes ? (size_t)c->args[2] : sizeof bytes;
    uint64_t offset;
    int error;

    if (!find_offset(c, &offset) || !caller_read(c, c->args[1], bytes, n)) {
        return fail_closed(list, c, errno);
    }
    error = view_write(t.shown->view, c, t.file, bytes, n, offset);
    return error == 0 ? (int64_t)n : -error;
}

/* Answers a read of the database. The kernel makes it if the copy has the range, and otherwise this process does. Only
 * the kernel can advance the offset. A SQLite that uses read() seeks each time, so it also works on a full disk. */
static int64_t on_read(struct view_table *list, const struct caller *c, struct target t)
{
    uint8_t bytes[PAGE_SIZE_MAX];
    size_t n = (size_t)c->args[2];
    uint64_t offset;
    int64_t answer;

    if (!find_offset(c, &offset)) {
        return fail_closed(list, c, errno);
    }
    if ((offset == 0 && n == HEADER_BYTES && hand_back(c, t.shown)) ||
        view_has_range(t.shown->view, offset, n, c->call == SYS_read)) {
        return ANSWER_PASS;
    }

    /* A read-only caller of read() may rely on the offset, which an answer from here would not advance. */
    if (c->call == SYS_read && !caller_may_write_through(c, (int)c->args[0])) {
        return -ENOSPC;
    }
    n = n < sizeof bytes ? n : sizeof bytes;
    answer = -view_read_bytes(t.shown->view, bytes, &n, offset);
    if (answer == 0) {
        answer = reply(list, c, c->args[1], bytes, n);
    }
    return answer == 0 ? (int64_t)n : answer;
}

/* For a call that SQLite does not make, and that lets the caller read any part. */
static int64_t pass_when_whole(const struct view_entry *s)
{
    return view_has_range(s->view, 0, ALL_BYTES, true) ? ANSWER_PASS : -ENOSPC;
}

/* The filter would not see the writes through the new descriptor. */
static int64_t on_duplicate(const struct caller *c, struct target t)
{
    if (t.file != VIEW_DATABASE) {
        return ANSWER_PASS;
    }
    return caller_may_write_through(c, (int)c->args[0]) ? -EPERM : pass_when_whole(t.shown);
}

/* Allows a mapping of the database only if the copy is whole, and the mapping cannot write to it. After a refusal
 * SQLite reads instead. */
static int64_t on_map(const struct caller *c, const struct view_entry *s)
{
    bool may_write = (c->args[2] & PROT_WRITE) != 0 && (c->args[3] & MAP_TYPE) != MAP_PRIVATE;

    return !may_write && view_has_range(s->view, 0, ALL_BYTES, false) ? ANSWER_PASS : -ENODEV;
}

/* Answers with the status of the real file, which programs compare with what they find at the path, and with this size. Unless
 * `time` is NULL, it replaces the times too. */
static int64_t describe_as(struct view_table *list, const struct caller *c, const char *path, off_t size,
    const struct timespec *time, dev_t added)
{
    struct statx extended;
    struct stat st;

    if (c->call == SYS_statx) {
        if (statx(AT_FDCWD, path, 0, (unsigned)c->args[3], &extended) != 0) {
            return -errno;
        }
        extended.stx_size = (uint64_t)size;
        if (time != NULL) {
            extended.stx_mtime = (struct statx_timestamp){.tv_sec = time->tv_sec, .tv_nsec = (uint32_t)time->tv_nsec};
            extended.stx_ctime = extended.stx_mtime;
        }
        return reply(list, c, c->args[4], &extended, sizeof extended);
    }
    if (stat(path, &st) != 0) {
        return -errno;
    }
    st.st_size = size;
    st.st_dev += added;
    if (time != NULL) {
        st.st_ctim = st.st_mtim = *time;
    }
    return reply(list, c, c->args[c->call == SYS_fstat ? 1 : 2], &st, sizeof st);
}

/* Answers fstat on the database with the real file's status and the copy's size. Each connection is told of a device
 * number of its own (lockers.h). */
static int64_t describe(struct view_table *list, const struct caller *c, const struct view_entry *s)
{
    struct stat copy;

    if (view_is_cut_off(s->view)) {
        return -ESTALE; /* the path may lead to another database */
    }
    if (fstat(view_descriptor(s->view, VIEW_DATABASE), &copy) != 0) {
        return -errno;
    }
    return describe_as(list, c, s->path, copy.st_size, NULL, view_device_offset(s->view, c));
}

static int64_t on_truncate(const struct caller *c, struct target t)
{
    int error = view_truncate(t.shown->view, c, t.file, c->args[1]);

    return -(error == 0 && t.file == VIEW_DATABASE ? view_note_truncation(t.shown->view) : error);
}

static int64_t on_close(const struct caller *c, struct target t)
{
    if (t.file != VIEW_DATABASE) {
        return ANSWER_PASS;
    }
    view_forget_descriptor(t.shown->view, c);
    if (view_count_open(t.shown->view, c, VIEW_DATABASE, 2) <= 1) {
        view_note_last_close(t.shown->view);
    }
    return ANSWER_PASS;
}

/* Answers any call but a lock on one of a view's descriptors. */
static int64_t on_data(struct view_table *list, const struct caller *c, struct target t)
{
    switch (c->call) {
    case SYS_read:
    case SYS_pread64:
        return on_read(list, c, t);
    case SYS_write:
    case SYS_pwrite64:
        return on_write(list, c, t);
    case SYS_fsync:
    case SYS_fdatasync:
        return -view_sync(t.shown->view, c, t.file);
    case SYS_ftruncate:
        return on_truncate(c, t);
    case SYS_fallocate:
        return c->args[1] == 0 ? 0 : -EOPNOTSUPP; /* SQLite only allocates space */
    case SYS_close:
        return on_close(c, t);
    case SYS_mmap:
        return on_map(c, t.shown);
    case SYS_fstat:
    case SYS_newfstatat:
    case SYS_statx:
        return describe(list, c, t.shown);
    case SYS_fcntl:
        return (int)c->args[1] == F_GET_SHARED ? view_share(t.shown->view, c, t.file, (int)c->args[2])
                                               : on_duplicate(c, t);
    case SYS_flock:
    case SYS_lseek:
        return ANSWER_PASS;
    case SYS_readv:
    case SYS_preadv:
    case SYS_preadv2:
        return pass_when_whole(t.shown);
    case SYS_writev:
    case SYS_pwritev:
    case SYS_pwritev2:
        return -EPERM;
    default:
        return on_duplicate(c, t);
    }
}

/* Answers a call on a descriptor that is in the filter's blocks but is not a view's. It may be a listing's, a reader's,
 * a writer's, or one with O_SYNC. */
static int64_t on_other_file(struct view_table *list, const struct caller *c, int fd)
{
    struct reader reader;

    if ((c->call == SYS_dup || c->call == SYS_fcntl) && range_by_number(fd) == RANGE_DIRECTORY) {
        return listing_duplicate(list, c);
    }
    switch (c->call) {
    case SYS_close:
        return writer_close(c, fd);
    case SYS_write:
    case SYS_pwrite64:
    case SYS_writev:
    case SYS_pwritev:
    case SYS_pwritev2:
        return flushes_write(list, c);
    case SYS_fsync:
    case SYS_fdatasync:
        return flushes_descriptor(list, c);
    case SYS_ftruncate:
    case SYS_fallocate:
        return flushes_edit(list, c);
    case SYS_fstat:
    case SYS_newfstatat:
    case SYS_statx:
        if (reader_identify(list, c, fd, &reader) && reader.is_snapshot && reader.has_name) {
            const struct timespec time = snapshot_time(&reader.status);

            return describe_as(list, c, reader.path, reader.status.st_size, &time,
                reader_may_be_sqlite(&reader) ? own_device_offset(fd) : 0);
        }
        return ANSWER_PASS;
    case SYS_flock:
        return reader_identify(list, c, fd, &reader) ? reader_lock(&reader, false) : ANSWER_PASS;
    default:
        return reader_identify(list, c, fd, &reader) ? reader_read(&reader) : ANSWER_PASS;
    }
}

/* Answers sendfile, splice or copy_file_range. A view's file can be the source, but never the target. */
static int64_t on_copy(struct view_table *list, const struct caller *c, int from, int to)
{
    struct target t;
    int64_t answer = identify(list, c, to, &t);

    if (t.shown != NULL) {
        answer = -EPERM;
    } else if (answer == ANSWER_PASS && (answer = identify(list, c, from, &t)) == ANSWER_PASS) {
        answer = t.shown != NULL ? pass_when_whole(t.shown) : on_other_file(list, c, from);
    }
    view_table_put(t.shown);
    return answer != ANSWER_PASS ? answer : flushes_copy(list, c, from, to);
}

/* Answers a trapped call on a descriptor, by finding out whether that is a view's and passing the call to its
 * handler. */
int64_t file_call(struct view_table *list, const struct caller *c)
{
    /* A call other than fcntl counts as F_DUPFD here, which takes it past the two tests of the command. */
    int command = c->call == SYS_fcntl ? (int)c->args[1] : F_DUPFD;
    int fd = (int)c->args[c->call == SYS_mmap ? 4 : 0];
    struct target t;
    int64_t answer;

    if (command == F_GETLK || command == F_OFD_GETLK || command == F_SETLK || command == F_OFD_SETLK ||
        command == F_SETLKW || command == F_OFD_SETLKW) {
        return on_lock(list, c, command == F_GETLK || command == F_OFD_GETLK);
    }
    if (command != F_DUPFD && command != F_DUPFD_CLOEXEC && command != F_GET_SHARED) {
        return command == F_SETFL ? flushes_edit(list, c) : ANSWER_PASS;
    }
    if (c->call == SYS_close && !caller_stat(c, (int)c->args[0], &(struct stat){0})) {
        return ANSWER_PASS; /* no commit depends on it */
    }
    if (c->call == SYS_sendfile) {
        return on_copy(list, c, (int)c->args[1], (int)c->args[0]);
    }
    if (c->call == SYS_splice || c->call == SYS_copy_file_range) {
        return on_copy(list, c, (int)c->args[0], (int)c->args[2]);
    }
    answer = identify(list, c, fd, &t);
    if (t.shown == NULL && answer == ANSWER_PASS && reader_reads_counter(c)) {
        answer = lock_other_file(list, c, &t);
    }
    if (t.shown == NULL) {
        return answer == ANSWER_PASS && command != F_GET_SHARED ? on_other_file(list, c, fd) : answer;
    }
    answer = on_data(list, c, t);
    view_table_put(t.shown);
    return answer;
}
