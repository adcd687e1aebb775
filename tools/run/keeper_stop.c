/* What both the command and libdust-run do at their end. See keeper.h. */
#include <errno.h>
#include <linux/futex.h>
#include <poll.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/run/keeper.h"
#include "vfs/util/clock.h"

#define POLL_MS 2

int keeper_shared_stop(struct keeper_shared *shared, int status)
{
    uint64_t until_ms = clock_ms() + KEEPER_STOP_MS;
    uint32_t running = KEEPER_RUNNING;

    if (!atomic_compare_exchange_strong(&shared->state, &running, KEEPER_STOPPING)) {
        return status;
    }
    syscall(SYS_futex, &shared->state, FUTEX_WAKE, 1, NULL, NULL, 0);
    while (clock_ms() < until_ms && atomic_load(&shared->state) != KEEPER_STOPPED) {
        pid_t keeper = atomic_load(&shared->keeper);

        if (waitpid(keeper, NULL, WNOHANG) > 0 || (kill(keeper, 0) != 0 && errno == ESRCH)) {
            break;
        }
        poll(NULL, 0, POLL_MS);
    }
    return (status & 0xff) == EXIT_OK && atomic_load(&shared->is_upload_due) ? EXIT_INCOMPLETE : status;
}
