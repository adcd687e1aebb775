#include "tools/dust/run/files/flush.h"

#include <fcntl.h>
#include <stdatomic.h>
#include <unistd.h>

#include "vfs/util/clock.h"
#include "vfs/util/thread.h"

#define FLUSH_MS 60000U

/* The flushing thread has all of it while `is_running` is set. */
static struct {
    atomic_bool is_running;
    int fds[2 * SYNC_DIRECTORIES_MAX];
    unsigned n;
    int64_t seq, flushed_ns;
    uint64_t began_ms;
} flush;

/* Flushes the file systems, and notes the time before which all changes are on the disk. */
static void *run(void *unused)
{
    struct timespec began;
    bool is_flushed = true;

    clock_gettime(CLOCK_REALTIME_COARSE, &began);
    for (unsigned i = 0; i < flush.n; i++) {
        is_flushed = syncfs(flush.fds[i]) == 0 && is_flushed;
        close(flush.fds[i]);
    }

    /* The time is rounded down by a second, because file times may be coarse. */
    flush.flushed_ns = is_flushed ? (began.tv_sec - 1) * NS_PER_S : 0;
    flush.is_running = false;
    return unused;
}

/* Takes the result of the last background flush, and starts another if files have been changed for a minute. */
void flush_now_and_then(struct sync *s)
{
    pthread_t thread;

    if (flush.is_running || s->n_directories == 0) {
        return;
    }
    if (flush.flushed_ns != 0) {
        s->local.flushed_ns = flush.flushed_ns;
    }

    /* While nothing has changed, the minute starts again. So it counts from the first change. */
    if (flush.began_ms == 0 || flush.seq == s->local.seq) {
        flush.began_ms = clock_ms();
    }
    if (clock_ms() - flush.began_ms < FLUSH_MS) {
        return;
    }
    flush.began_ms = clock_ms();
    flush.seq = s->local.seq;

    /* The thread gets descriptors of its own, because the directories may be closed while it runs. */
    for (flush.n = 0; flush.n < s->n_directories; flush.n++) {
        flush.fds[flush.n] = openat(s->directories[flush.n].fd, ".", O_RDONLY | O_CLOEXEC);
    }
    flush.is_running = true;
    if (thread_begin(&thread, run, NULL) == 0) {
        pthread_detach(thread);
    } else {
        run(NULL);
    }
}
