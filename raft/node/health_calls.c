#include "raft/node/health_calls.h"

#include <stdlib.h>
#include <string.h>

#include "raft/core/health_table.h"
#include "raft/core/jobs.h"
#include "raft/health/start_table.h"
#include "raft/identity/start_file.h"
#include "raft/replication/applier.h"
#include "raft/replication/log_replay.h"

#define REPORT_TIMEOUT_MS 1000U

static void health_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    const struct raft_configuration *conf = &n->raft.configuration;
    struct member_health *rows = calloc(MAX_MEMBERS, sizeof *rows);
    unsigned count = 0;

    for (unsigned i = 0; rows != NULL && n->running && !n->stopping && i < conf->n && count < MAX_MEMBERS; i++) {
        struct member_health *row = &rows[count];

        if (health_table_fresh(n, conf->servers[i].id, &row->line)) {
            row->archive_lag_ms = start_table_age_ms(n, &row->line, ARCHIVE_LAG_VALUE);
            count++;
        }
    }
    call_answer(call, rows != NULL ? DUST_OK : DUST_NOMEM, NULL, count, rows);
}

int node_health(struct node *n, struct member_health **rows, unsigned *count, struct err *e)
{
    return jobs_list(n, health_run, (void *)rows, count, e);
}

static void describe_member(const struct node *n, raft_id id, struct member_report *out)
{
    const struct start_records *starts = start_table_get(n, id);

    out->line = (struct health_line){.id = id};
    out->is_recent = health_table_fresh(n, id, &out->line);
    out->is_current = out->is_recent && start_table_is_current(n, &out->line);
    out->is_connected = true;
    out->writer = id == n->self.id ? replicas_oldest_writer(n) : (struct turn_holder){.grant = 0};
    out->starts.size = 0;
    if (starts != NULL) {
        out->starts.size = starts->size;
        memcpy(out->starts.bytes, starts->bytes, starts->size);
    }
}

/* Answers with a new list of what each member has last reported, this one first. */
static void reports_run(struct node *n, struct job *job)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    unsigned n_servers = n->running && !n->stopping ? conf->n : 0, count = 1;
    struct member_report *reports = malloc((n_servers + 1) * sizeof *reports);

    if (reports == NULL) {
        call_answer((struct call *)job, DUST_NOMEM, NULL, 0, NULL);
        return;
    }
    describe_member(n, n->self.id, &reports[0]);
    for (unsigned i = 0; i < n_servers; i++) {
        if (conf->servers[i].id != n->self.id) {
            describe_member(n, conf->servers[i].id, &reports[count]);
            reports[count++].is_connected = peers_connected(n->peers, node_address(n, &conf->servers[i]));
        }
    }
    call_answer((struct call *)job, DUST_OK, NULL, count, reports);
}

int node_reports(struct node *n, struct member_report **reports, unsigned *count, struct err *e)
{
    return jobs_list(n, reports_run, (void *)reports, count, e);
}

void node_load_auxiliary(struct node *n, struct start_records *out)
{
    start_records_load_auxiliary(n->db->dir, out);
}

/* A leader that nobody answers knows no leader, although it still has that role. */
static bool has_leader(const struct node *n)
{
    return n->running && !n->stopping && node_is_led(n) && node_leader(n, NULL) != 0;
}

static void others_archive_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    const struct raft_configuration *conf = &n->raft.configuration;
    struct health_line line;
    bool is_found = false;

    for (unsigned i = 0; has_leader(n) && !is_found && i < conf->n; i++) {
        is_found = conf->servers[i].id != n->self.id && health_table_fresh(n, conf->servers[i].id, &line) &&
                   (line.flags & call->arg[0]) == call->arg[0];
    }
    call_answer(call, DUST_OK, NULL, is_found, NULL);
}

bool node_others_archive(struct node *n, const char *url)
{
    struct call_result r = {.data = NULL};

    return jobs_inspect(n, others_archive_run, health_target_flags(url), &r, NULL) == DUST_OK && r.num != 0;
}

/* Stores the program_report in the call's bytes, and answers with the advice for that program. */
static void report_program_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    struct program_advice *advice;
    struct program_report report;

    if (call_refuse_if_offline(n, call)) {
        return;
    }
    memcpy(&report, call->bytes, sizeof report);
    programs_take_report(n, &report);
    advice = malloc(sizeof *advice);
    if (advice != NULL) {
        *advice = programs_advise(n, &report);
    }
    call_answer(call, advice != NULL ? DUST_OK : DUST_NOMEM, NULL, 0, advice);
}

int node_report_program(struct node *n, const struct program_report *report, struct program_advice *out, struct err *e)
{
    struct call_result r = {.data = NULL};
    int rv = jobs_call_bytes(
        n, report_program_run, (uint64_t[CALL_ARGS]){0}, report, sizeof *report, REPORT_TIMEOUT_MS, &r, e);

    if (rv == DUST_OK) {
        *out = *(const struct program_advice *)r.data;
    }
    free(r.data);
    return rv;
}

static void programs_run(struct node *n, struct job *job)
{
    struct program_row *rows = calloc(PROGRAM_ROWS_MAX, sizeof *rows);
    bool is_open = rows != NULL && n->running && !n->stopping;

    call_answer(
        (struct call *)job, rows != NULL ? DUST_OK : DUST_NOMEM, NULL, is_open ? programs_list(n, rows) : 0, rows);
}

int node_programs(struct node *n, struct program_row **rows, unsigned *count, struct err *e)
{
    return jobs_list(n, programs_run, (void *)rows, count, e);
}

static void entries_left_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    const struct replica *r = replica_find(n, call->arg[0]);
    uint64_t count = 0;

    if (atomic_load(&n->removed)) {
        count = 0; /* it has applied all that it knows to be committed */
    } else if (!n->running || n->stopping) {
        count = n->loaded_index == 0 ? NODE_LOG_UNREAD : 0;
    } else if (r != NULL && !(n->is_caught_up && has_leader(n) && !applier_paused(r))) {
        count = log_replay_entries_left(r);
    }
    call_answer(call, DUST_OK, NULL, count, NULL);
}

uint64_t node_entries_left(struct node *n, uint64_t database)
{
    struct call_result r = {.data = NULL};

    return n != NULL && jobs_inspect(n, entries_left_run, database, &r, NULL) == DUST_OK ? r.num : 0;
}
