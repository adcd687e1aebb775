/* run_loop - starts the program of `dust run` (foreground.h), watches it, and starts it again if that is due.
 *
 *   waiting ──the back-off is over, and the lock, if any, is taken──▶ running ──the program has ended──▶ finished
 *   running ──the lock lapses, is lost or is to move; an obstacle──▶ the program is stopped ──▶ waiting
 *   running ──it fails its health check──▶ the program is stopped ──▶ waiting, with a back-off
 *   running ──it cannot write again, with --restart──▶ the program is stopped ──▶ waiting, with a back-off
 *   running ──it ends, with --restart──▶ waiting, with a back-off
 *   running ──it writes a database without dust (unseen_writes.h)──▶ the program is killed ──▶ finished
 *   running ──`dust pause`──▶ the program is stopped ──▶ waiting ──the lock is taken again──▶ paused ──`dust resume`──▶ running
 *
 * While it is paused, it holds the lock, hands the directory to the operator (pausing.h), and lets `dust exec` run commands.
 *
 * A member that this process hosts goes with it. So after a job has ended, or has been left to another member, the process
 * stays while the job on another member needs its vote; after a failure, for a limited time.
 *
 * A signal to stop may be for the whole cluster. So a voter that has had one takes the lock no more, but stays: for a second if
 * another member uses the lock, and then while the holder's program is stopping, until the lock is released. A second signal
 * ends that wait, and so does the seventh second after the first.
 *
 * Invariants
 *   - The lock is released only when no process of the program is left, and no address of --address (address_loan.h).
 *   - The member has been told that the program is starting before the lock is taken, so a probe never succeeds too early.
 *   - The others have been told for a moment that this member is leaving before it counts on them. So two never both leave on
 *     the strength of each other.
 *
 * Failure cases
 *   - The member does not answer: the lock lapses. Without a lock, the time does not count against the program.
 *   - The member leaves its cluster: with --health or --restart the program is stopped, and the exit code is 0.
 *   - The paused member dies: nothing takes over until `dust resume`. If it returns before that, it is paused again.
 *   - The job on the other member is killed with its machine: this process goes when that member has been silent for a while.
 *   - The holder gets its signal a second or more after the others, or its program needs longer than they stay: the lock lapses,
 *     and the holder ends without waiting for a commit that is under way.
 *   - The holder's member has another program that is starting or failing: only that state is seen, so nobody stays for it. */
#ifndef DUST_TOOLS_RUN_RUN_LOOP_H
#define DUST_TOOLS_RUN_RUN_LOOP_H

#include "tools/dust/run/launch_plan.h"
#include "tools/dust/run/launcher.h"

struct run_loop_settings {
    const struct launch_plan *plan;
    const struct launcher *launcher;
    void (*tick)(void *ctx); /* several times a second, and before each start of the program */
    bool (*hosts_member)(void *ctx);
    bool (*is_joining)(void *ctx); /* then any use of the member waits */
    void *ctx;
};

/* The plan's member must be running, if it has a lock or is supervised. Returns the status to end with, as from waitpid. */
int run_loop(struct run_loop_settings settings);

#endif
