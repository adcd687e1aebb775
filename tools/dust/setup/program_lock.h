/* program_lock - the lock of a cluster's application, and how that runs, as this machine's member sees them. Main thread only. */
#ifndef DUST_TOOLS_SETUP_PROGRAM_LOCK_H
#define DUST_TOOLS_SETUP_PROGRAM_LOCK_H

#include <sqlite3.h>

#include "ext/sql/lock_claim.h"
#include "raft/health/program_report.h"
#include "raft/util/address.h"
#include "tools/dust/cli/command.h"
#include "tools/dust/common/member_file.h"
#include "tools/dust/common/open_files.h"

#define LOOK_MS 50
#define WATCH_MS 5000U  /* a program has come up only if it stays up for so long */
#define REPORT_MS 3000U /* for a member's record of a failure to arrive */

struct program_lock {
    sqlite3 *db;
    struct lock_claim claim; /* it never takes the lock */
    uint64_t self;
};

/* A member and its `dust run` for the lock, as dust_starts has it. Texts are empty if there is none. */
struct machine {
    uint64_t id;
    char address[ADDRESS_TEXT_MAX], state[16], ports[PORTS_TEXT_SIZE], problem[PROGRAM_TEXT_SIZE];
    bool is_up, has_check;
    uint64_t token;      /* of the program's last run there */
    int64_t startup_ms;  /* of that run; -1: it is not up yet */
    unsigned n_failures; /* in a row */
};

/* The member must be running. Without a name, the cluster must have only one program with a lock. Returns an exit code. */
int program_lock_open(struct program_lock *p, const struct request *r, const char *path, const char *name);
void program_lock_close(struct program_lock *p);

/* All zeros: nobody holds it, or that is not known. */
struct lock_row program_lock_row(struct program_lock *p);

struct machine program_lock_machine(const struct program_lock *p, uint64_t member);

/* "member 2 at 10.0.0.2:4001". It lasts until the command ends. */
const char *machine_name(const struct machine *m);

/* Says what the program there still lacks: its health check, or without one any of these ports. NULL: it is up. */
const char *machine_lacks(const struct machine *m, const char *ports);

/* The same, with the ports that the program had on another machine, or in an earlier run. */
const char *machine_lacks_beside(const struct machine *m, const struct machine *former);

/* Names two members that cannot reach each other. NULL: there are none. */
const char *program_lock_closed_path(const struct program_lock *p);

#endif
