#include "tools/dust/run/view/fail_closed.h"

#include <errno.h>
#include <string.h>

#include "tools/dust/common/complain.h"
#include "vfs/util/bug.h"

#define STOPPING "stopping the program, because process %d uses a database and "

/* Fails a call that dust cannot inspect or serve, says why, and stops the program, so that nothing builds on that
 * call. */
int64_t fail_closed(struct view_table *list, const struct caller *c, int error)
{
    if (BUG(PASS)) {
        return ANSWER_PASS;
    }

    /* A caller that was killed cannot be inspected either, which is no reason to stop the program. And only the first
     * failure is reported. */
    if (!caller_is_waiting(c) || atomic_exchange(&list->has_failed, true)) {
        return -EIO;
    }
    if (error == EACCES || error == EPERM) {
        complain(EXIT_FAILED, STOPPING CANNOT_INSPECT, c->thread);
    } else if (error == ENOEXEC) {
        complain(EXIT_FAILED, STOPPING "is a 32-bit program, which the view does not support. Use a 64-bit build",
            c->thread);
    } else {
        complain(EXIT_FAILED,
            STOPPING "dust cannot inspect its call: %s. Check that /proc is mounted without hidepid, "
                     "and the limits of `dust run` on memory and open files",
            c->thread, strerror(error));
    }
    list->settings.stop_program(list->settings.ctx);
    return -EIO;
}
