/* What both the command and libdust-run do at their end. See keeper.h. */
#include <errno.h>
#include <linux/futex.h>
#include <poll.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/run/keeper.h"

#define POLL_MS 2

void keeper_shared_stop(struct keeper_shared *shared)
{
    uint32_t running = KEEPER_RUNNING;

    if (!atomic_compare_exchange_strong(&shared->state, &running, KEEPER_STOPPING)) {
        return;
    }
    syscall(SYS_futex, &shared->state, FUTEX_WAKE, 1, NULL, NULL, 0);
    for (int waited = 0; waited < KEEPER_STOP_MS && atomic_load(&shared->state) != KEEPER_STOPPED; waited += POLL_MS) {
        pid_t keeper = atomic_load(&shared->keeper);

        if (waitpid(keeper, NULL, WNOHANG) > 0 || (kill(keeper, 0) != 0 && errno == ESRCH)) {
            break;
        }
        poll(NULL, 0, POLL_MS);
    }
}
