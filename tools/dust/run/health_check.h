/* health_check - runs the check of `dust run --health` again and again, on a thread of its own. supervision.h judges the results.
 *
 * A URL passes with a status below 400. Anything else is a shell command, which passes if it exits with 0.
 *
 *   idle ──health_check_begin──▶ checking, about once a second ──health_check_end──▶ idle
 *
 * Invariant: a result belongs to a check that began after the last health_check_begin.
 *
 * Failure cases
 *   - A check takes longer than its time: it fails, and a command's process group is killed.
 *   - The command cannot be started: the check fails.
 *   - There is no /bin/sh, as in a distroless image: the command is split at its spaces.
 *
 * The functions are for the main thread. */
#ifndef DUST_TOOLS_RUN_HEALTH_CHECK_H
#define DUST_TOOLS_RUN_HEALTH_CHECK_H

#include "tools/dust/run/supervision.h"

/* Checks the text, and loads libcurl for a URL. It starts no thread. The text must stay valid. Returns an exit code. */
int health_check_configure(const char *text, uint64_t timeout_ms);

/* False: the thread cannot be created. */
bool health_check_start(void);

/* The program has started, or has ended. */
void health_check_begin(void);
void health_check_end(void);

void health_check_latest(struct check_result *out);

/* Waits a moment for a check that is under way. */
void health_check_stop(void);

#endif
