#include "tools/dust/run/view/real_file.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/close_range.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/dust/run/database_file/snapshot.h"
#include "vfs/paths/open_sign.h"
#include "vfs/util/thread.h"

struct request {
    const struct caller *caller;
    const char *path;
    int fd;
    int flags;
    bool pins;
    int64_t answer;
};

/* Opens the file in a table of descriptors of this thread's own, and gives it to the caller. Containers that forbid
 * unshare(2) allow close_range(2). The thread's end closes its whole table. */
static void *give(void *arg)
{
    struct request *r = arg;
    int own = syscall(SYS_close_range, ~0U, ~0U, CLOSE_RANGE_UNSHARE) == 0
                  ? (int)syscall(SYS_openat, AT_FDCWD, r->path, O_RDONLY | O_CLOEXEC | r->flags)
                  : -1;

    open_sign_give(r->path);
    r->answer = own < 0 || (r->pins && snapshot_pin_file(own, F_RDLCK) != 0)
                    ? -errno
                    : caller_give(r->caller, own, r->fd, (r->flags & O_CLOEXEC) != 0);
    return NULL;
}

int64_t real_file_give(const struct caller *c, const char *path, int fd, int flags, bool pins)
{
    struct request request = {c, path, fd, flags, pins, -ENOMEM};
    pthread_t thread;

    if (thread_begin(&thread, give, &request) == 0) {
        pthread_join(thread, NULL);
    }
    return request.answer;
}
