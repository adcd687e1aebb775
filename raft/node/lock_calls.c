#include "raft/node/lock_calls.h"

#include <stdio.h>
#include <stdlib.h>

#include "raft/core/jobs.h"
#include "raft/core/state.h"
#include "raft/lease/lock_renewal.h"
#include "raft/replication/named_locks.h"

#define CALL_TIMEOUT_MS 1000u

/* Copies the table of locks, with each holder's address and the time of its last confirmed renewal. */
static void describe(struct node *n, const struct lock_table *table, struct node_locks *out)
{

    out->table = *table;
    out->member = n->self.id;
    out->index = store_applied(n->db->store);
    out->election_ms = n->opt.election_ms;
    for (unsigned i = 0; i < table->n; i++) {
        const struct raft_server *holder = inside_server(&n->raft, table->rows[i].member);

        out->confirmed_ms[i] = lock_renewal_confirmed_ms(n, table->rows[i].token);
        if (holder != NULL) {
            snprintf(out->addresses[i], ADDRESS_TEXT_MAX, "%s", holder->address);
        }
    }
}

/* Answers node_locks. */
static void locks_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    const struct lock_table *table;
    struct node_locks *out;

    if (call_refuse_if_offline(n, call)) {
        return;
    }
    table = n->running ? named_locks_current(n) : NULL;
    if (table == NULL) {
        call_answer(call, DUST_AGAIN, "this member does not know the named locks until it has caught up", 0, NULL);
        return;
    }
    out = calloc(1, sizeof *out);
    if (out != NULL) {
        describe(n, table, out);
    }
    call_answer(call, out != NULL ? DUST_OK : DUST_NOMEM, NULL, 0, out);
}

int node_locks(struct node *n, struct node_locks **out, struct err *e)
{
    struct call_result r;
    int rv = jobs_inspect(n, locks_run, 0, &r, e);

    *out = rv == DUST_OK ? r.data : NULL;
    return rv;
}

/* Starts a round of renewals or probes, and answers at once with what earlier rounds have found. arg[0]: the token.
 * arg[1]: it is a probe. */
static void round_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    uint64_t token = call->arg[0];
    bool is_probe = call->arg[1] != 0;

    if (call_refuse_if_offline(n, call)) {
        return;
    }
    if (n->running && token != 0) {
        lock_renewal_send(n, token, is_probe);
    }
    call_answer(call, DUST_OK, NULL,
        !n->running ? 0
        : is_probe  ? lock_renewal_silence_ms(n, token)
                    : lock_renewal_confirmed_ms(n, token),
        NULL);
}

int node_lock_round(struct node *n, uint64_t token, bool is_probe, uint64_t *ms, struct err *e)
{
    struct call_result r = {.num = 0};
    int rv = jobs_call(n, round_run, token, is_probe, CALL_TIMEOUT_MS, &r, e);

    *ms = r.num;
    return rv;
}

static void progress_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;

    if (!call_refuse_if_offline(n, call)) {
        call_answer(
            call, DUST_OK, NULL, call->arg[0] != 0 ? lock_renewal_progress(n, call->arg[0], call->arg[1]) : 0, NULL);
    }
}

int node_lock_progress(struct node *n, uint64_t token, uint64_t *progress, struct err *e)
{
    struct call_result r = {.num = 0};
    int rv = jobs_call(n, progress_run, token, *progress, CALL_TIMEOUT_MS, &r, e);

    *progress = r.num;
    return rv;
}
