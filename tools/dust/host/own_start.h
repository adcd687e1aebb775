/* own_start - keeps the record of this `dust serve` or `dust run` in its member's data directory (raft/identity/start_record.h).
 *
 *   described ──the member waits for its cluster, or is open──▶ stored and locked ──the process ends──▶ stored
 *                                                                    └──its program was a job──▶ removed
 *
 * There is one file for `dust serve`, one for each lock or supervised program, and one for any other `dust run`.
 *
 * Invariants
 *   - A `dust run` without supervision is recorded only if it hosts the member, and a short one leaves nothing behind.
 *   - A program that is started with another lock, or without one, takes the place of its former record.
 *
 * Failure cases
 *   - The file cannot be written, or is another process's: each tick tries again. raft/identity/start_file.h has the rest.
 *
 * Any thread, once the process has been described. Before that, the other functions do nothing. */
#ifndef DUST_TOOLS_DUST_OWN_START_H
#define DUST_TOOLS_DUST_OWN_START_H

#include "raft/health/program_report.h"
#include "tools/dust/common/open_files.h"
#include "tools/dust/host/plan.h"

/* What only `dust run` has. All may be NULL. */
struct run_description {
    const char *name;               /* as in dust_programs */
    const char *files, *exclusions; /* as in tools/dust/run/files/settings.h */
};

/* Call it while the variables are still as they were given. */
void own_start_describe(const struct plan *plan, struct run_description run);

/* `path` is a database of the member, which is about to be opened. */
void own_start_opening(const char *path);
void own_start_waiting(const char *why);
void own_start_opened(const char *first);

void own_start_tick(bool hosts_member);
void own_start_stopping(void);

/* The program has passed its check here, or has failed before it did. It does not wait for the disk. */
void own_start_rehearsed(bool has_passed);

/* That failure was not this machine's fault. */
void own_start_excuse_failure(void);

/* Publishes a named value in the record's `status` (raft/identity/start_values.h), from the next tick on. NULL or "" withdraws
 * it. It does not wait for the disk, and repeating a value costs no write. False: there is no room for it. */
bool own_start_publish(const char *name, const char *value);

/* The fields of the record that are about the program's last run. */
struct run_fields {
    char token[24], startup_ms[24], failures[12];
    char ports[PORTS_TEXT_SIZE];
    char problem[PROGRAM_TEXT_SIZE];
};

/* It does not wait for the disk either. */
void own_start_note_run(const struct run_fields *run);

/* The program has ended by itself, with this status from waitpid, and is not started again. */
void own_start_finished(int status);

#endif
