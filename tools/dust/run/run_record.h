/* run_record - tells the other members how the program's last run has gone, through the start record (tools/dust/host/own_start.h).
 *
 * `dust setup`, `dust rehearse` and the doctor act on that. Without --health, the ports on which the program listens are the only
 * sign that it has come up, so they are looked for during its first minutes. Main thread only. */
#ifndef DUST_TOOLS_RUN_RUN_RECORD_H
#define DUST_TOOLS_RUN_RUN_RECORD_H

#include "tools/dust/host/own_start.h"
#include "tools/dust/run/supervision.h"

/* It begins as zeros. */
struct run_record {
    struct run_fields fields;
    struct ports ports;
    pid_t program;
    uint64_t began_ms, next_look_ms;
    uint64_t failed_ms, failed_run_ms; /* when the last failed run ended, and how long it was */
};

/* The program has started. `may_start_ms` is when it might have, had its files been ready. */
void run_record_begin(struct run_record *r, pid_t program, uint64_t token, uint64_t may_start_ms);

/* Call one of these several times a second. `problem` is why the health check fails. */
void run_record_tick_running(struct run_record *r, const struct supervision *s, const char *problem);
void run_record_forget_failures(struct run_record *r);
void run_record_tick_idle(struct run_record *r);

/* The program has exited or hung, and the back-off has counted that. */
void run_record_failed(struct run_record *r, const struct supervision *s, const char *why);

/* A step of a pause has failed. That counts as a failed start, which `dust resume` on any machine waits for. */
void run_record_note_refusal(struct run_record *r, const char *why);

#endif
