#include "raft/node/health_calls.h"

#include <stdlib.h>

#include "raft/core/health_table.h"
#include "raft/core/jobs.h"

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
