/* launcher - the process between `dust run` and its program (foreground.h).
 *
 * It has one thread, does nothing that could block, and is the subreaper of all the program's processes. So it can stop
 * them on time, whatever has happened to `dust run`. All three are in one process group, and share the terminal.
 *
 *   idle ──launcher_run_program──▶ running ──the last process has gone──▶ idle, with a report
 *   running ──the deadline passes──▶ lapsed: SIGTERM, then SIGKILL
 *   running, supervised or after SIGTERM ──the first process exits──▶ the others get SIGTERM, and SIGKILL after --stop-timeout
 *
 * Invariants
 *   - A deadline that has passed is not extended.
 *   - No process of the program is left when the report is sent.
 *
 * Failure cases
 *   - `dust run` dies: the launcher kills the program, and exits.
 *   - `dust run` is stopped or stuck: the deadline passes.
 *   - The launcher dies: the first process gets SIGKILL from the kernel, and `dust run` kills the rest.
 *
 * The functions are for `dust run`. launcher_signal and launcher_pass_on may be called by any thread. */
#ifndef DUST_TOOLS_RUN_LAUNCHER_H
#define DUST_TOOLS_RUN_LAUNCHER_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "ext/sql/lock_claim.h"
#include "tools/dust/common/member_file.h"
#include "tools/dust/run/program.h"

struct launcher {
    pid_t pid;
    int socket;

    /* A supervised program has a process group of its own, so that its signals to that do not reach the member. On a terminal it has to
     * stay in the shell's job instead, and `dust run` ignores the signals that it sends. */
    bool shares_group;
};

struct program_end {
    int status; /* of the first process, as from waitpid */
    bool has_lapsed, left_processes;
    bool was_killed; /* a process was still there when its time was over */
};

/* The calling process must have one thread. The program gets its signal mask and dispositions. False, with errno. */
bool launcher_start(struct launcher *g, const struct program *program);

/* The launcher keeps a copy of this descriptor until it exits or gets another. */
void launcher_keep(const struct launcher *g, int fd);

/* Returns the filter's listener, or -1 if there is none. A program that cannot be started says why, and ends. */
int launcher_run_program(const struct launcher *g, uint64_t token, struct deadline deadline, pid_t *first);

void launcher_set_deadline(const struct launcher *g, struct deadline deadline);

/* For the first process, or for the others if that has exited. SIGKILL is for all. A program that has had a SIGTERM gets no second. */
void launcher_signal(const struct launcher *g, int number);

/* The same for a signal that `dust run` has received, which the program may have received too (stop_signals.h). */
void launcher_pass_on(const struct launcher *g, int number);

/* Ends the launcher, and the program if it is running. Waits for that, so that no zombie is left to process 1. */
void launcher_stop(const struct launcher *g);

/* Waits so long for the report, or until the descriptor `other` is readable; that may be -1. If the launcher has died, this
 * kills every child. */
bool launcher_await_end(const struct launcher *g, int other, int timeout_ms, struct program_end *out);

#endif
