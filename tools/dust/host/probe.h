/* probe - decides what --probe tells a load balancer: should clients come to this machine? tools/dust/http/routes.c serves the answer.
 *
 * For `dust run` that depends only on what the run loop has last noted, so the answer never waits for the member.
 *
 * Invariant: a note counts only until the lock's deadline. So the answer turns to no before another machine can take the lock,
 * also if the run loop hangs, or the machine was suspended.
 *
 * Anybody may ask, so no answer has a path, an argument or the text of an error. Any thread. */
#ifndef DUST_TOOLS_DUST_PROBE_H
#define DUST_TOOLS_DUST_PROBE_H

#include "raft/health/program_report.h"
#include "tools/dust/http/core/module.h"

/* `until_ms` is by clock_boot_ms(), or UINT64_MAX for a program without a lock. */
void probe_note_program(enum program_state state, uint64_t until_ms);

/* For `dust run` and for `dust serve`, as http_options has it. */
struct probe_answer probe_program(const char *first);
struct probe_answer probe_member(const char *first);

#endif
