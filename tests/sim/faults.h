/* faults - what goes wrong in a run, and when; and the end of it, when all has to be well again. */
#ifndef DUST_SIM_FAULTS_H
#define DUST_SIM_FAULTS_H

#include <stdbool.h>
#include <stdint.h>

struct machine;

enum fault {
    FAULT_CRASH,
    FAULT_POWER,
    FAULT_CRASH_ALL,
    FAULT_CUT,     /* one from all */
    FAULT_HALVES,  /* a majority from a minority */
    FAULT_ONE_WAY, /* what one says is not heard */
    FAULT_BRIDGE,  /* two do not hear each other */
    FAULT_RESET,
    FAULT_SLOW_NET,
    FAULT_PAUSE,
    FAULT_SLOW_DISK,
    FAULT_BAD_DISK,
    FAULT_LATE,
    FAULT_TRANSFER,
    FAULT_REPLACE,
    FAULT_ROLE,
    FAULT_FOLD,   /* the power fails in a checkpoint */
    FAULT_WRITE,  /* … or in a write of the log, of term or vote; or the process is killed in it */
    FAULT_DAMAGE, /* a page of app.db decays */
    FAULT_MOVE,   /* one machine, or all, come back at other addresses */
    FAULT_LOSE_DISK,
    FAULT_SICK_DISK, /* its flushes take long, or hang */
    FAULT_CLOSED_PORT,
    FAULT_KINDS
};

/* Draw how this seed's world is: which faults there are, how busy the clients. */
void faults_vary(void);

/* For a cluster with spares: leave out what changes roles by command, or needs every member to be a voter. */
void faults_leave_roles_to_spares(void);

/* Or say it: these kinds only (bits), for so long; and snapshots soon. */
void faults_choose(unsigned kinds, uint64_t ns);

/* The power fails on this machine (NULL: on all), and the bad times are over with that. */
void faults_last(struct machine *m);

/* The whole run, to be called in a task of no machine: bad times, then healing, then the checks. Does not return. */
void faults_run(void *arg);

/* A checkpoint begins on this machine. */
void faults_fold(struct machine *m);

/* A synchronous write begins on it; the first one to a file of the log, maybe one that is used again. */
void faults_write(struct machine *m, bool first);

/* A client has staged a version on it, which has not been sent yet. It changes that slot (cells.h), or none if -1. */
void faults_staged(struct machine *m, int slot);

/* A fault has been made elsewhere. */
void faults_note_one(void);

/* True until the first fault of the run. */
bool faults_none_yet(void);

#endif
