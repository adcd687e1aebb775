/* supervision - when `dust run` stops its program, and how long it waits before the next start. Pure functions, which get the
 * time that has passed; docs/applications.md has the figures.
 *
 *   starting ──the check passes──▶ running ◀──▶ failing ──for the health timeout──▶ hung
 *   starting ──the limit for a start passes──▶ hung
 *
 * A program that keeps committing while checks go unanswered is busy rather than hung, and gets BUSY_FACTOR times as long. It gets no more, because a
 * background job may commit while the server is stuck.
 *
 * A program whose first process is stopped, as by SIGSTOP, is failing in any state. A stuck program is failing too: it
 * cannot write until it closes a connection. If it is still stuck after STUCK_MS and may be restarted, dust stops it.
 *
 * Invariants
 *   - The time in which the program may be waiting for dust does not count.
 *   - A lock is given up for an obstacle only if another member can take it. */
#ifndef DUST_TOOLS_RUN_SUPERVISION_H
#define DUST_TOOLS_RUN_SUPERVISION_H

#include "raft/health/program_report.h"

#define FAILING_MS 8000U /* the default of --health-timeout */
#define BUSY_FACTOR 15U
#define STUCK_MS 3000U
#define START_MS 300000U
#define PROBLEM_SIZE 200U

struct check_result {
    bool is_known, passes;
    uint64_t took_ms;
    char why[PROBLEM_SIZE]; /* it has failed */
};

/* What is seen of a running program, several times a second. */
struct observation {
    uint64_t elapsed_ms; /* since the last one */
    struct check_result check;
    bool is_stopped, is_stuck;
    bool has_committed;
    bool is_kept_waiting; /* another program on this member has a long transaction */
    struct program_advice advice;
};

enum verdict { VERDICT_KEEP, VERDICT_HUNG, VERDICT_NEVER_STARTED, VERDICT_OBSTRUCTED, VERDICT_STUCK };

/* It begins as zeros, except for the first three fields. */
struct supervision {
    bool has_check, restarts;
    uint64_t health_timeout_ms;
    unsigned short_runs, failed_starts; /* in a row */

    /* Of the present run. */
    enum program_state state;
    bool has_passed;
    uint64_t starting_ms, failing_ms, running_ms, obstructed_ms, stuck_ms;
    uint64_t finishing_ms, settling_ms; /* what is left, after a large transaction, for the program and for the disk */
    uint64_t busy_ms;                   /* what is left of the health timeout since the last commit */
};

/* The time for one check. */
uint64_t supervision_check_timeout_ms(uint64_t health_timeout_ms);

/* The first resets the state of a run. The second takes in an observation, and says whether to stop the program. */
void supervision_begin_run(struct supervision *s);
enum verdict supervision_judge(struct supervision *s, const struct observation *o);

/* The program has exited, or was stopped as unhealthy. Returns how long to wait before it starts here again. */
uint64_t supervision_back_off_ms(struct supervision *s, const struct program_advice *advice);

/* Has the last run passed its check or, without one, lasted for a few seconds? */
bool supervision_has_worked(const struct supervision *s);

/* Has it worked for so long that earlier failures no longer count? */
bool supervision_is_steady(const struct supervision *s);

/* May another member stop a program that works, to pass the lock to this one? */
bool supervision_is_candidate(const struct supervision *s, uint64_t restart_age_s);

/* For how long a free lock is left to the other members. */
uint64_t supervision_reluctance_ms(const struct supervision *s, const struct program_advice *advice);

#endif
