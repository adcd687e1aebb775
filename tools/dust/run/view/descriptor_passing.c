/* The descriptors that a view gives to the program, and how its copy gets filled.
 *
 * Whether a descriptor's reads are trapped is fixed when it is opened. So the first open waits a moment for the copy of a
 * database that is not large. A larger one is filled by a thread, once the program has read much of it. From then on, new
 * descriptors are not trapped, nor are the old ones in a dynamically linked program (status_page.h). */
#include <errno.h>
#include <unistd.h>

#include "tools/dust/run/view/descriptors.h"
#include "tools/dust/run/view/view_impl.h"
#include "vfs/util/byte_lock.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"
#include "vfs/util/thread.h"

#define EAGER_MS 1500U
#define STEP_BYTES ((uint64_t)256 << 10)
#define UNWRITTEN_BYTES ((uint64_t)8 << 20) /* the log's flushes queue behind what the kernel writes at once */
#define READS_BEFORE_FILLING 1024U

/* ---- filling ---- */

static uint64_t file_size(const struct view *v)
{
    struct stat st;

    return fstat(v->copy.fd, &st) == 0 ? (uint64_t)st.st_size : 0;
}

/* Fills the whole copy in small steps, on a thread of its own. */
static void *fill_slowly(void *arg)
{
    struct view *v = arg;

    for (uint64_t at = 0, size = file_size(v); at < size && !v->is_closing; at += STEP_BYTES) {
        if (copy_fill(&v->copy, at, STEP_BYTES) == ENOSPC) {
            break;
        }
        if (at % UNWRITTEN_BYTES == 0) {
            sync_file_range(v->copy.fd, 0, (off_t)at, SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE);
        }
        sched_yield(); /* the program's trapped reads need the copy's mutex */
    }
    return NULL;
}

/* Fills the copy before an open returns, if it has at most `eager_bytes`. All opens share one time limit. */
static void fill_eagerly(struct view *v, uint64_t eager_bytes)
{
    uint64_t size = file_size(v), never = 0;

    if (!v->copy.has_room || size > eager_bytes) {
        return;
    }
    atomic_compare_exchange_strong(&v->eager_until_ms, &never, clock_ms() + EAGER_MS);
    for (uint64_t at = 0; at < size && clock_ms() < v->eager_until_ms; at += STEP_BYTES) {
        copy_fill(&v->copy, at, STEP_BYTES);
    }
}

bool view_has_range(struct view *v, uint64_t offset, uint64_t length, bool must_fill)
{
    if (v->copy.is_whole) {
        return true;
    }
    if (v->copy.has_room && ++v->trapped_reads == READS_BEFORE_FILLING && !v->has_filler) {
        v->has_filler = thread_begin(&v->filler, fill_slowly, v) == 0;
    }
    if (v->copy.has_room && must_fill) {
        copy_fill(&v->copy, offset, length);
    }
    return !copy_lacks(&v->copy, offset, length);
}

int view_read_bytes(struct view *v, uint8_t *out, size_t *n, uint64_t offset)
{
    return copy_read(&v->copy, out, n, offset);
}

/* ---- descriptors ---- */

static enum range range_of(const struct view *v, enum view_file file)
{
    if (file == VIEW_DATABASE) {
        return v->copy.is_whole ? RANGE_DATABASE : RANGE_PARTIAL;
    }
    return file == VIEW_INDEX ? RANGE_INDEX : RANGE_LOG;
}

unsigned view_count_open(const struct view *v, const struct caller *c, enum view_file file, unsigned most)
{
    unsigned n;

    if (file != VIEW_DATABASE) {
        return descriptors_count(v->filter, c, v->fds[file], file == VIEW_INDEX ? RANGE_INDEX : RANGE_LOG, most);
    }
    n = descriptors_count(v->filter, c, v->fds[file], RANGE_DATABASE, most);
    return n < most ? n + descriptors_count(v->filter, c, v->fds[file], RANGE_PARTIAL, most - n) : n;
}

static bool has_locks(enum view_file file)
{
    return file == VIEW_DATABASE || file == VIEW_INDEX;
}

/* The caller has been given a copy of `fd` with this answer, which is returned. */
static int64_t keep_or_close(struct view *v, const struct caller *c, enum view_file file, int fd, int64_t answer)
{
    if (answer >= 0 && has_locks(file)) {
        lockers_add(&v->lockers, c, (int)answer, fd, file);
    } else {
        close(fd);
    }
    return answer;
}

/* Answers the program's open with a new descriptor for the view's private file. */
int64_t view_give_descriptor(
    struct view *v, const struct caller *c, enum view_file file, int flags, uint64_t eager_bytes)
{
    int64_t answer;
    int fd;

    /* The view makes all writes to the WAL and the journal, so they are opened for reading, and a write that it misses
     * fails. The database's write locks need a descriptor for writing. */
    fd = fd_reopen(v->fds[file], range_of(v, file) == RANGE_LOG ? O_RDONLY : flags & O_ACCMODE);
    if (fd < 0) {
        return -errno;
    }
    if (range_of(v, file) == RANGE_PARTIAL) {
        fill_eagerly(v, eager_bytes);
    }

    /* This lock shows that the program has the database open. The kernel releases it with the program's last copy of
     * the descriptor. */
    answer = file != VIEW_DATABASE || byte_lock(fd, F_RDLCK, LOCK_BYTE_LENT, 1)
                 ? descriptors_give(v->filter, c, fd, range_of(v, file))
                 : -errno;
    return keep_or_close(v, c, file, fd, answer);
}

int64_t view_give_descriptor_at(struct view *v, const struct caller *c, int number)
{
    int fd = fd_reopen(v->fds[VIEW_DATABASE], O_RDONLY);
    int64_t answer;

    if (fd < 0) {
        return -errno;
    }
    answer = byte_lock(fd, F_RDLCK, LOCK_BYTE_LENT, 1) ? caller_give(c, fd, number, true) : -errno;
    return keep_or_close(v, c, VIEW_DATABASE, fd, answer);
}

bool view_complete_file(struct view *v)
{
    bool is_complete;

    pthread_mutex_lock(&v->mutex);
    is_complete = view_refresh(v) && (!v->form.is_wal || wal_checkpoint(v));
    view_unlock(v);
    return is_complete;
}

int64_t view_share(struct view *v, const struct caller *c, enum view_file file, int which)
{
    struct head_page page;
    int64_t answer;
    int fd;

    /* With the status page, a child would take locks on its parent's description. */
    if (has_locks(file) && !lockers_is_owner(&v->lockers, c)) {
        return -EPERM;
    }
    pthread_mutex_lock(&v->mutex);
    member_api->locate(v->shown, &page);
    fd = fd_reopen(which == SHARED_STORE ? page.fd : v->status_page_fd, O_RDONLY);
    answer = fd >= 0 ? caller_give(c, fd, -1, true) : -errno;
    view_unlock(v);
    fd_close(fd);
    return answer;
}
