#include "tools/view/file_calls.h"

#include <errno.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/view/real_file.h"
#include "tools/view/wal_index.h"

#define TRANSFER_MAX 65536U /* SQLite's largest page */
#define HEADER_BYTES 100U
#define SIBLINGS_MAX 64

struct target {
    struct shown *shown;
    enum view_file file;
};

/* On success, t->shown is to be given back. */
static bool identify(struct shown_list *list, const struct caller *c, int fd, struct target *t)
{
    struct stat st;

    t->shown = caller_stat(c, fd, &st) ? shown_with(list, &st, &t->file) : NULL;
    return t->shown != NULL;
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
    if (lock->l_type == F_RDLCK && ((t.shown = shown_only(list)) != NULL || identify(list, c, (int)c->args[0], &t))) {
        if (t.shown->view != NULL) {
            view_catch_up(t.shown->view, c->thread);
        }
        shown_put(t.shown);
    }
    return true;
}

static int64_t on_lock(const struct caller *c, struct target t, struct flock lock)
{
    int command = (int)c->args[1], error;

    /* Recent SQLite versions leave WAL mode only if no other process uses the WAL index, so the view hides its own lock
     * from them. A connection that is opening the index makes the same call, but holds no lock yet, and gets the true
     * answer. The lock on the database file keeps other connections out. */
    if (command == F_GETLK && t.file == VIEW_INDEX && lock.l_start == WAL_LOCK_IN_USE &&
        caller_has_lock(c, (int)c->args[0])) {
        lock.l_type = F_UNLCK;
        return caller_write(c, c->args[2], &lock, sizeof lock) ? 0 : -EFAULT;
    }
    if (command == F_GETLK) { /* with RESERVED held, SQLite does not take a checkpoint's journal for a hot one */
        lock.l_type = F_WRLCK;
        return t.file != VIEW_DATABASE ? ANSWER_PASS : caller_write(c, c->args[2], &lock, sizeof lock) ? 0 : -EFAULT;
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

    if ((command != F_SETLK && command != F_SETLKW && command != F_GETLK) ||
        !caller_read(c, c->args[2], &lock, sizeof lock) || is_readers_lock(list, c, &lock) ||
        !identify(list, c, (int)c->args[0], &t)) {
        return ANSWER_PASS;
    }
    answer = on_lock(c, t, lock);
    shown_put(t.shown);
    return answer;
}

/* ---- data ---- */

static bool has_wal_open(struct shown_list *list, const struct caller *c, const struct shown *s)
{
    int end = filter_range_start(list->settings.filter, RANGE_LOG + 1);
    bool is_open = false;
    struct target t;

    for (int fd = end - 1; fd >= end - SIBLINGS_MAX && !is_open; fd--) {
        is_open = identify(list, c, fd, &t) && t.shown == s;
        shown_put(t.shown);
    }
    return is_open;
}

/* A program may load dust after it has opened the database. dust then reads the header, and needs the real file. */
static bool hand_back(struct shown_list *list, const struct caller *c, const struct shown *s)
{
    return caller_has_dust(c) && !has_wal_open(list, c, s) && real_file_give(c, s->path, (int)c->args[0], true) >= 0;
}

static int64_t transfer(struct shown_list *list, const struct caller *c, struct target t)
{
    uint8_t bytes[TRANSFER_MAX];
    size_t n = c->args[2] < sizeof bytes ? (size_t)c->args[2] : sizeof bytes;
    uint64_t offset = c->args[3];
    int error;

    if ((c->call == SYS_read || c->call == SYS_write) && !caller_offset(c, (int)c->args[0], &offset)) {
        return -EBADF;
    }
    if (c->call == SYS_write || c->call == SYS_pwrite64) {
        error = caller_read(c, c->args[1], bytes, n) ? view_write(t.shown->view, t.file, bytes, n, offset) : EFAULT;
    } else if (offset == 0 && n <= HEADER_BYTES && hand_back(list, c, t.shown)) {
        return ANSWER_PASS;
    } else {
        error = view_read(t.shown->view, bytes, &n, offset);
        error = error == 0 && !caller_write(c, c->args[1], bytes, n) ? EFAULT : error;
    }
    return error == 0 ? (int64_t)n : -error;
}

/* The real file's, with the view's size. SQLite compares it with what it finds at the path. */
static int64_t describe(const struct caller *c, const struct shown *s)
{
    uint64_t size = view_size(s->view);
    struct statx extended;
    struct stat st;

    if (c->call == SYS_statx) {
        if (statx(AT_FDCWD, s->path, 0, (unsigned)c->args[3], &extended) != 0) {
            return -errno;
        }
        extended.stx_size = size;
        return caller_write(c, c->args[4], &extended, sizeof extended) ? 0 : -EFAULT;
    }
    if (stat(s->path, &st) != 0) {
        return -errno;
    }
    st.st_size = (off_t)size;
    return caller_write(c, c->args[c->call == SYS_fstat ? 1 : 2], &st, sizeof st) ? 0 : -EFAULT;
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
        return describe(c, t.shown);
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
    if (!identify(list, c, (int)c->args[c->call == SYS_mmap ? 4 : 0], &t)) {
        return ANSWER_PASS;
    }
    answer = on_data(list, c, t);
    shown_put(t.shown);
    return answer;
}
