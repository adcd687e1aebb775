#include "tools/dust/run/run_record.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "vfs/util/clock.h"

#define LOOK_FOR_MS 600000U /* for ports */
#define LOOK_SHARE 20U      /* the pause between two looks is this part of the program's age */
#define RECOVERED_MS 10000U /* a run of this length, and twice that of the one that failed, ends a series of failures */
#define FORGOTTEN_MS 600000U

static void set_startup_time(struct run_record *r)
{
    snprintf(r->fields.startup_ms, sizeof r->fields.startup_ms, "%llu", (unsigned long long)(clock_ms() - r->began_ms));
}

void run_record_begin(struct run_record *r, pid_t program, uint64_t token, uint64_t may_start_ms)
{
    snprintf(r->fields.token, sizeof r->fields.token, "%llu", (unsigned long long)token);
    r->fields.startup_ms[0] = r->fields.ports[0] = r->fields.problem[0] = '\0';
    r->ports = (struct ports){.sockets = 0};
    r->program = program;
    r->began_ms = may_start_ms;
    r->next_look_ms = 0;
    own_start_note_run(&r->fields);
}

/* Records the ports on which the program listens, less often as it gets older. Without a check, the program counts as up since
 * it opened its last port. */
static void look_for_ports(struct run_record *r, uint64_t age_ms, bool has_check)
{
    if (age_ms > LOOK_FOR_MS || clock_ms() < r->next_look_ms) {
        return;
    }
    ports_update(&r->ports, r->program);
    if (ports_find_missing(r->ports.text, r->fields.ports) != 0) {
        memcpy(r->fields.ports, r->ports.text, sizeof r->fields.ports);
        if (!has_check) {
            set_startup_time(r);
        }
    }
    r->next_look_ms = clock_ms() + age_ms / LOOK_SHARE;
}

/* Updates the start record while the program runs: how long it took to come up, its ports, its failures and its present
 * problem. */
void run_record_tick_running(struct run_record *r, const struct supervision *s, const char *problem)
{
    uint64_t age_ms = clock_ms() - r->began_ms;
    bool is_running = s->state == PROGRAM_RUNNING;

    if (is_running && r->fields.startup_ms[0] == '\0') {
        set_startup_time(r);
    }
    look_for_ports(r, age_ms, s->has_check);

    /* A run that has clearly outlasted the failed one ends the series of failures. */
    if (s->short_runs == 0 || (is_running && age_ms >= RECOVERED_MS && age_ms >= 2 * r->failed_run_ms)) {
        r->fields.failures[0] = '\0';
    }
    snprintf(r->fields.problem, sizeof r->fields.problem, "%s", is_running ? "" : problem);
    own_start_note_run(&r->fields);
}

void run_record_forget_failures(struct run_record *r)
{
    r->fields.failures[0] = '\0';
    own_start_note_run(&r->fields);
}

void run_record_tick_idle(struct run_record *r)
{
    if (r->fields.failures[0] != '\0' && clock_ms() - r->failed_ms >= FORGOTTEN_MS) {
        run_record_forget_failures(r);
    }
}

void run_record_failed(struct run_record *r, const struct supervision *s, const char *why)
{
    r->failed_ms = clock_ms();
    r->failed_run_ms = r->failed_ms - r->began_ms;
    snprintf(r->fields.failures, sizeof r->fields.failures, "%u", s->short_runs);
    snprintf(r->fields.problem, sizeof r->fields.problem, "%s", why);
    own_start_note_run(&r->fields);
}

void run_record_note_refusal(struct run_record *r, const char *why)
{
    unsigned n_failures = (unsigned)strtoul(r->fields.failures, NULL, 10);

    r->failed_ms = clock_ms();
    r->failed_run_ms = 0;
    snprintf(r->fields.failures, sizeof r->fields.failures, "%u", n_failures + 1);
    snprintf(r->fields.problem, sizeof r->fields.problem, "%s", why);
    own_start_note_run(&r->fields);
}
