/* program_report - what `dust run` and its member tell each other about a program (programs.h). */
#ifndef DUST_RAFT_HEALTH_PROGRAM_REPORT_H
#define DUST_RAFT_HEALTH_PROGRAM_REPORT_H

#include <stdbool.h>
#include <stdint.h>

#include "vfs/format/lock_table.h"

#define PROGRAM_TEXT_SIZE 256U

/* The values travel between processes and members. Of several programs, a member names the one with the highest. */
enum program_state {
    PROGRAM_GONE,
    PROGRAM_FINISHED, /* it will not run again, and `dust run` is about to exit */
    PROGRAM_WAITING,  /* for its lock, or for its next start */
    PROGRAM_RUNNING,  /* and passes its health check, if it has one */
    PROGRAM_STOPPING,
    PROGRAM_STARTING, /* it has not passed its health check yet */
    PROGRAM_FAILING,
    PROGRAM_PAUSED, /* `dust run` holds the lock, and stores the files */
    PROGRAM_STATES
};

struct program_report {
    uint64_t id;               /* of the `dust run`; not 0 */
    char name[LOCK_NAME_SIZE]; /* of its lock, or else of its file */
    bool has_lock, has_check;
    bool is_candidate; /* it would take the lock, and its last starts give no reason to doubt that its program runs */
    enum program_state state;
    uint32_t restarts;
    uint32_t restart_age_s;          /* since the last one */
    char problem[PROGRAM_TEXT_SIZE]; /* why the check fails, or else the cause of the last restart */
};

/* Why a program cannot work on this member. */
enum obstacle { OBSTACLE_NONE, OBSTACLE_DATABASE, OBSTACLE_FULL_DISK, OBSTACLE_SLOW_DISK, OBSTACLES };

struct program_advice {
    enum obstacle obstacle;
    bool has_successor; /* another member has a candidate for the same lock, and no obstacle */

    bool is_loaded;     /* a large transaction is being written or replicated */
    bool delays_writes; /* so; or there is no leader, a commit is slow, or another member has a long transaction */
    uint64_t writer;    /* the process that has held a write lock for long, or 0 */
    uint64_t commits;   /* counts those on this member, except dust's own of files; 0: it is not known */

    /* For a `dust run` that would take the member with it. */
    bool is_voter;        /* and not the only one */
    bool is_spared;       /* the voters that go on are a majority */
    bool others_use_lock; /* a program on another member holds the same lock, or waits for it */
    bool others_may_come; /* a voter is down that is not known to have finished */
};

#endif
