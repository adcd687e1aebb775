#include "tools/view/real_file.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/close_range.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "vfs/util/thread.h"

struct gift {
    const struct caller *caller;
    const char *path;
    int fd;
    int flags;
    int64_t answer;
};

/* Opens the file in a table of descriptors of this thread's own, and gives it to the caller. Containers that forbid
 * unshare(2) allow close_range(2). The thread's end closes its whole table. */
static void *give(void *arg)
{
    struct gift *g = arg;
    int own = syscall(SYS_close_range, ~0U, ~0U, CLOSE_RANGE_UNSHARE) == 0
                  ? (int)syscall(SYS_openat, AT_FDCWD, g->path, O_RDONLY | O_CLOEXEC | g->flags)
                  : -1;

    g->answer = own < 0 ? -errno : caller_give(g->caller, own, g->fd, (g->flags & O_CLOEXEC) != 0);
    return NULL;
}

int64_t real_file_give(const struct caller *c, const char *path, int fd, int flags)
{
    struct gift gift = {c, path, fd, flags, -ENOMEM};
    pthread_t thread;

    if (thread_begin(&thread, give, &gift) == 0) {
        pthread_join(thread, NULL);
    }
    return gift.answer;
}
