/* host_process - a child of the monitor (monitor.h) that hosts one member. Its name is dust-member.
 *
 *   opening   Tries until it succeeds, and logs each new reason for waiting. SIGTERM ends it at once. With
 *             --restore-if-empty, the first host process tries only once.
 *   hosting   Ends on SIGTERM, with a last upload, a hand-over and a checkpoint, or when the data directory is gone or
 *             replaced. SIGHUP reloads. */
#ifndef DUST_TOOLS_RUN_HOST_PROCESS_H
#define DUST_TOOLS_RUN_HOST_PROCESS_H

#include <signal.h>
#include <sys/types.h>

#include "tools/run/launch_plan.h"

#define HOST_PROCESS_SILENCE SIGURG /* makes it close its stderr; ignored until it is ready for that */

struct host_process {
    const struct launch_plan *plan;
    const char *path;
    bool may_create;
    pid_t monitor, program; /* the second is 0 once the program's first process has exited */
    int report_fd; /* unless -1, it gets one byte: the exit code for `dust run`, or 0 if the program may start */
};

_Noreturn void host_process_run(struct host_process p);

#endif
