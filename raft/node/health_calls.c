#include "raft/node/health_calls.h"

#include <stdlib.h>

#include "raft/core/health_table.h"
#include "raft/core/jobs.h"
#include "raft/replication/applier.h"
#include "raft/replication/log_replay.h"

static void health_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    const struct raft_configuration *conf = &n->raft.configuration;
    struct health_line *lines = calloc(MAX_MEMBERS, sizeof *lines);
    unsigned count = 0;

    for (unsigned i = 0; lines != NULL && n->running && !n->stopping && i < conf->n && count < MAX_MEMBERS; i++) {
        count += health_table_fresh(n, conf->servers[i].id, &lines[count]);
    }
    call_answer(call, lines != NULL ? DUST_OK : DUST_NOMEM, NULL, count, lines);
}

int node_health(struct node *n, struct health_line **lines, unsigned *count, struct err *e)
{
    struct call_result r = {.data = NULL};
    int rv = jobs_inspect(n, health_run, 0, &r, e);

    *lines = r.data;
    *count = (unsigned)r.num;
    return rv;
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

static void entries_left_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    const struct replica *r = replica_find(n, call->arg[0]);
    uint64_t count = 0;

    if (!n->running || n->stopping) {
        count = n->loaded_index == 0 ? NODE_LOG_UNREAD : 0;
    } else if (r != NULL && !atomic_load(&n->removed) && !(n->is_caught_up && has_leader(n) && !applier_paused(r))) {
        count = log_replay_entries_left(r);
    }
    call_answer(call, DUST_OK, NULL, count, NULL);
}

uint64_t node_entries_left(struct node *n, uint64_t database)
{
    struct call_result r = {.data = NULL};

    return n != NULL && jobs_inspect(n, entries_left_run, database, &r, NULL) == DUST_OK ? r.num : 0;
}
