/* guardian - the process between `dust run` and its program, when `dust run` stays (tools/dust/supervisor.h).
 *
 * It has one thread, does nothing that could block, and is the subreaper of all the program's processes. So it can stop
 * them on time, whatever has happened to the supervisor. All three are in one process group, and share the terminal.
 *
 *   idle ──guardian_launch──▶ running ──the last process has gone──▶ idle, with a report
 *   running ──the deadline passes──▶ lapsed: SIGTERM, then SIGKILL
 *   running, with a deadline or after SIGTERM ──the first process exits──▶ the others get SIGTERM, and SIGKILL 10 s later
 *
 * Invariants
 *   - A deadline that has passed is not extended.
 *   - No process of the program is left when the report is sent.
 *
 * Failure cases
 *   - The supervisor dies: the guardian kills the program, and exits.
 *   - The supervisor is stopped or stuck: the deadline passes.
 *   - The guardian dies: the first process gets SIGKILL from the kernel, and the supervisor kills the rest.
 *
 * The functions are the supervisor's. guardian_signal may be called by any thread. */
#ifndef DUST_TOOLS_RUN_GUARDIAN_H
#define DUST_TOOLS_RUN_GUARDIAN_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "tools/view/filter.h"

#define EXIT_NOT_EXECUTABLE 126
#define EXIT_NOT_FOUND 127

struct guardian {
    pid_t pid;
    int socket;
};

struct guarded_program {
    const char *path;
    char **args;
    const struct filter *filter; /* NULL: none */
    const char *locked_path;     /* the member that has the named lock; NULL: none */
};

/* By clock_boot_ms(). All zeros: there is none. */
struct deadline {
    uint64_t stop_ms, kill_ms;
};

struct program_end {
    int status; /* of the first process, as from waitpid */
    bool has_lapsed, left_processes;
};

/* The calling process must have one thread. The program gets its signal mask and dispositions. False, with errno. */
bool guardian_start(struct guardian *g, struct guarded_program program);

/* Returns the filter's listener, or -1 if there is none. A program that cannot be started says why, and ends. */
int guardian_launch(const struct guardian *g, uint64_t token, struct deadline deadline, bool is_hiding);

void guardian_set_deadline(const struct guardian *g, struct deadline deadline);

/* For the first process, or for the others if that has exited. SIGKILL is for all. */
void guardian_signal(const struct guardian *g, int number);

/* Ends the guardian, and the program if it is running. Waits for that, so that no zombie is left to process 1. */
void guardian_stop(const struct guardian *g);

/* Waits so long for the report. If the guardian has died, this kills every child but `spared`. */
bool guardian_await_end(const struct guardian *g, int timeout_ms, pid_t spared, struct program_end *out);

#endif
