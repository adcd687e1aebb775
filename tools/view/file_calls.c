#include "tools/view/file_calls.h"

#include <errno.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/view/fail_closed.h"
#include "tools/view/real_file.h"
#include "tools/view/wal_index.h"

#define TRANSFER_MAX 65536U /* SQLite's largest page */
#define HEADER_BYTES 100U
#define SIBLINGS_MAX 64

struct target {
    struct shown *shown;
    enum view_file file;
};

/* If the descriptor is a view's, t->shown is to be given back. Otherwise that is NULL, and this returns the answer. */
static int64_t identify(struct shown_list *list, const struct caller *c, int fd, struct target *t)
{
    struct stat st;

    *t = (struct target){.shown = NULL};
    if (!caller_stat(c, fd, &st)) {
        return errno == ENOENT ? -EBADF : fail_closed(list, c, errno);
    }
    t->shown = shown_with(list, &st, &t->file);
    return ANSWER_PASS;
}

/* Copies a result to the caller. Returns an answer. */
static int64_t reply(struct shown_list *list, const struct caller *c, uint64_t address, const void *bytes, size_t n)
{
    if (caller_write(c, address, bytes, n)) {
        return 0;
    }
    return errno == EFAULT ? -EFAULT : fail_closed(list, c, errno);
}

/* ---- locks ---- */

/* Readers make two of these calls for each transaction, so theirs pass without a look at the descriptor, unless there
 * are several views. */
static bool is_readers_lock(struct shown_list *list, const struct caller *c, const struct flock *lock)
{
    struct target t;

    if (filter_range_of(list->settings.filter, (int)c->args[0]) != RANGE_INDEX || lock->l_start == WAL_LOCK_IN_USE ||
        lock->l_start < (lock->l_type == F_WRLCK ? WAL_LOCK_READ_1 : WAL_LOCK_READ_0)) {
        return false;
    }
    if (lock->l_type != F_RDLCK) {
        return true;
    }
    t.shown = shown_only(list);
    if (t.shown == NULL) {
        identify(list, c, (int)c->args[0], &t);
    }
    if (t.shown == NULL) {
        return false;
    }
    if (t.shown->view != NULL) {
        view_catch_up(t.shown->view, c->thread);
    }
    shown_put(t.shown);
    return true;
}

static int64_t on_lock(struct shown_list *list, const struct caller *c, struct target t, struct flock lock)
{
    int command = (int)c->args[1], error;

    /* Recent SQLite versions leave WAL mode only if no other process uses the WAL index, so the view hides its own lock
     * from them. A connection that is opening the index makes the same call, but holds no lock yet, and gets the true
     * answer. The lock on the database file keeps other connections out. */
    if (command == F_GETLK && t.file == VIEW_INDEX && lock.l_start == WAL_LOCK_IN_USE &&
        caller_has_lock(c, (int)c->args[0])) {
        lock.l_type = F_UNLCK;
        return reply(list, c, c->args[2], &lock, sizeof lock);
    }
    if (command == F_GETLK) { /* with RESERVED held, SQLite does not take a checkpoint's journal for a hot one */
        lock.l_type = F_WRLCK;
        return t.file != VIEW_DATABASE ? ANSWER_PASS : reply(list, c, c->args[2], &lock, sizeof lock);
    }
    error = view_lock(t.shown->view, t.file, &lock);
    return error == 0 ? ANSWER_PASS : -error;
}

static int64_t on_fcntl(struct shown_list *list, const struct caller *c)
{
    int command = (int)c->args[1];
    struct flock lock;
    struct target t;
    int64_t answer;

    if (command != F_SETLK && command != F_SETLKW && command != F_GETLK) {
        return ANSWER_PASS; /* a write without a lock that the view has seen is refused */
    }
    if (!caller_read(c, c->args[2], &lock, sizeof lock)) {
        return errno == EFAULT ? -EFAULT : fail_closed(list, c, errno);
    }
    if (is_readers_lock(list, c, &lock)) {
        return ANSWER_PASS;
    }
    answer = identify(list, c, (int)c->args[0], &t);
    if (t.shown == NULL) {
        return answer;
    }
    answer = on_lock(list, c, t, lock);
    shown_put(t.shown);
    return answer;
}

/* ---- data ---- */

bool file_calls_has_open(struct shown_list *list, const struct caller *c, const struct shown *s, enum range range)
{
    int end = filter_range_start(list->settings.filter, range + 1);

    for (int fd = end - 1; fd >= end - SIBLINGS_MAX; fd--) {
        struct target t;
        int64_t answer = identify(list, c, fd, &t);
        bool is_open = t.shown == s || answer == -EIO;

        shown_put(t.shown);
        if (is_open) {
            return true;
        }
    }
    return false;
}

/* A program may load dust after it has opened the database. dust then reads the header, and needs the real file. */
static bool hand_back(struct shown_list *list, const struct caller *c, const struct shown *s)
{
    return caller_has_dust(c) && !file_calls_has_open(list, c, s, RANGE_LOG) &&
           real_file_give(c, s->path, (int)c->args[0], true) >= 0;
}

static int64_t transfer(struct shown_list *list, const struct caller *c, struct target t)
{
    uint8_t bytes[TRANSFER_MAX];
    size_t n = c->args[2] < sizeof bytes ? (size_t)c->args[2] : sizeof bytes;
    uint64_t offset = c->args[3];
    int64_t answer;

    if ((c->call == SYS_read || c->call == SYS_write) && !caller_offset(c, (int)c->args[0], &offset)) {
        return fail_closed(list, c, errno);
    }
    if (c->call == SYS_write || c->call == SYS_pwrite64) {
        if (!caller_read(c, c->args[1], bytes, n)) {
            return fail_closed(list, c, errno);
        }
        answer = -view_write(t.shown->view, t.file, bytes, n, offset);
        return answer == 0 ? (int64_t)n : answer;
    }
    if (offset == 0 && n <= HEADER_BYTES && hand_back(list, c, t.shown)) {
        return ANSWER_PASS;
    }
    answer = -view_read(t.shown->view, bytes, &n, offset);
    if (answer == 0) {
        answer = reply(list, c, c->args[1], bytes, n);
    }
    return answer == 0 ? (int64_t)n : answer;
}

/* The real file's, with the view's size. SQLite compares it with what it finds at the path. */
static int64_t describe(struct shown_list *list, const struct caller *c, const struct shown *s)
{
    uint64_t size = view_size(s->view);
    struct statx extended;
    struct stat st;

    if (c->call == SYS_statx) {
        if (statx(AT_FDCWD, s->path, 0, (unsigned)c->args[3], &extended) != 0) {
            return -errno;
        }
        extended.stx_size = size;
        return reply(list, c, c->args[4], &extended, sizeof extended);
    }
    if (stat(s->path, &st) != 0) {
        return -errno;
    }
    st.st_size = (off_t)size;
    return reply(list, c, c->args[c->call == SYS_fstat ? 1 : 2], &st, sizeof st);
}

static int64_t on_data(struct shown_list *list, const struct caller *c, struct target t)
{
    switch (c->call) {
    case SYS_mmap:
        return -ENODEV; /* SQLite then reads instead */
    case SYS_fsync:
    case SYS_fdatasync:
        return -view_sync(t.shown->view, t.file);
    case SYS_ftruncate:
        return -view_truncate(t.shown->view, t.file, c->args[1]);
    case SYS_fstat:
    case SYS_newfstatat:
    case SYS_statx:
        return describe(list, c, t.shown);
    default:
        return transfer(list, c, t);
    }
}

int64_t file_call(struct shown_list *list, const struct caller *c)
{
    struct target t;
    int64_t answer;

    if (c->call == SYS_fcntl) {
        return on_fcntl(list, c);
    }
    answer = identify(list, c, (int)c->args[c->call == SYS_mmap ? 4 : 0], &t);
    if (t.shown == NULL) {
        return answer;
    }
    answer = on_data(list, c, t);
    shown_put(t.shown);
    return answer;
}
