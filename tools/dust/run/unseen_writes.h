/* unseen_writes - finds a database that the program writes without dust, where it has no filter (program.h).
 *
 * libdust-run.so refuses such a write if it sees it (tools/dust/run/preload/watch.h). It does not see Go and static programs. Their
 * writes cannot be refused, so `dust run` stops the program when it finds one, and fails.
 *
 * Failure cases
 *   - The commits before the next look have succeeded, and are only in the plain file.
 *   - A dynamically linked Go program opens and closes the file between two looks: that is found only at the program's end, or by the doctor.
 *   - An outsider writes a plain file that matches, while a static process runs or before the program ends: dust cannot tell who did, and fails.
 *
 * Main thread only. */
#ifndef DUST_TOOLS_RUN_UNSEEN_WRITES_H
#define DUST_TOOLS_RUN_UNSEEN_WRITES_H

#include <time.h>

#include "tools/dust/run/launch_plan.h"

/* For one run of the program. */
struct unseen_writes {
    const struct launch_plan *plan;
    struct timespec started;
    uint64_t next_look_ms;
    pid_t launcher, last_process; /* during a look */
    bool has_static_process;
    bool is_found; /* the log has named the database */
};

void unseen_writes_begin(struct unseen_writes *u, const struct launch_plan *plan);

/* Looks at the open files of the launcher's descendants, if that is due. Call it several times a second. */
void unseen_writes_look(struct unseen_writes *u, pid_t launcher);

/* The program has ended, and its files are settled. Looks at the files that match the patterns. */
void unseen_writes_finish(struct unseen_writes *u);

#endif
