#include "raft/core/jobs.h"

#include <stdlib.h>
#include <string.h>

#include "raft/node/node_impl.h"
#include "vfs/util/clock.h"

#define GRACE_MS 5000u /* the loop answers every call at its deadline at the latest; the rest is for one that is busy */
#define AWAIT_US 150u  /* for a writer to wake up and make a small transaction */

/* The loop is in want of the mutex as soon as it is woken. */
static void unlock(struct node *n, bool wake)
{
    bool ring = wake && !n->signalled && !n->loop_done;

    n->signalled = n->signalled || ring;
    pthread_mutex_unlock(&n->mutex);
    if (ring) {
        bell_ring(&n->bell);
    }
}

/* With the mutex, which it lets go of. */
static void post(struct node *n, struct job *job, bool wake)
{
    job->next = NULL;
    if (n->halted) {
        group_leave(&n->group);
        pthread_mutex_unlock(&n->mutex);
        job->run(n, job);
        return;
    }
    *n->jobs_tail = job;
    n->jobs_tail = &job->next;
    unlock(n, wake);
}

void node_post(struct node *n, struct job *job)
{
    pthread_mutex_lock(&n->mutex);
    post(n, job, true);
}

void node_post_grouped(struct node *n, struct job *job, size_t bytes)
{
    unsigned queued = turn_queued(&n->db->turn);

    pthread_mutex_lock(&n->mutex);
    post(n, job, group_add(&n->group, bytes, queued, clock_us()));
}

void node_hurry(void *node)
{
    struct node *n = node;

    pthread_mutex_lock(&n->mutex);
    unlock(n, n->group.held != 0);
}

static void on_gather(uv_timer_t *timer)
{
    (void)timer; /* node_look_at_group is called before the loop sleeps again */
}

void node_look_at_group(struct node *n, bool at_once)
{
    bool due, watched;

    pthread_mutex_lock(&n->mutex);
    due = group_look(&n->group, clock_us());
    watched = n->group.watched;
    unlock(n, due && !at_once);
    watched = turn_watch_lobby(&n->db->turn) || watched;
    if (watched && !uv_is_active((uv_handle_t *)&n->gather)) {
        uv_timer_start(&n->gather, on_gather, GROUP_LOOK_MS, 0);
    }
    if (due && at_once) {
        node_run_jobs(n);
    }
}

bool node_await_writer(struct node *n)
{
    bool soon;

    if (!node_is_leader(n) || n->raft.configuration.n != 1) {
        return false;
    }
    pthread_mutex_lock(&n->mutex);
    soon = group_is_lone(&n->group) && !n->signalled;
    pthread_mutex_unlock(&n->mutex);
    return soon && bell_await(&n->bell, AWAIT_US);
}

void node_wake(struct node *n)
{
    pthread_mutex_lock(&n->mutex);
    unlock(n, true);
}

void node_run_jobs(struct node *n)
{
    struct job *job, *next;
    bool transactions;

    pthread_mutex_lock(&n->mutex);
    transactions = n->group.held != 0;
    job = n->jobs;
    n->jobs = NULL;
    n->jobs_tail = &n->jobs;
    n->signalled = false;
    group_leave(&n->group);
    pthread_mutex_unlock(&n->mutex);
    for (; job != NULL; job = next) {
        next = job->next;
        job->run(n, job);
    }
    if (transactions) {
        submit_pump(n);
    }
}

void node_defer(struct node *n, struct job *job)
{
    job->next = n->deferred;
    n->deferred = job;
}

void node_run_deferred(struct node *n)
{
    while (n->deferred != NULL) {
        struct job *job = n->deferred;

        n->deferred = job->next;
        job->run(n, job);
    }
}

int node_call_args(struct node *n, void (*run)(struct node *n, struct job *job), const uint64_t arg[CALL_ARGS],
    uint32_t timeout_ms, struct call_result *r, struct err *e)
{
    struct commit *commit = commit_new(sizeof(struct call));
    struct call *c;
    int rv;

    if (commit == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    c = commit_room(commit);
    c->job.run = run;
    c->commit = commit;
    memcpy(c->arg, arg, sizeof c->arg);
    c->deadline_ms = clock_ms() + timeout_ms;
    node_post(n, &c->job);
    rv = commit_wait(commit, timeout_ms + GRACE_MS, e);
    if (rv == COMMIT_PENDING) {
        rv = err_set(e, DUST_BUSY, "the member's own thread does not answer (is its disk stuck?)");
    } else if (rv == DUST_OK && r != NULL) {
        r->num = c->num;
        r->gift = commit->gift;
        commit->gift = NULL;
    }
    commit_unref(commit);
    return rv;
}

int node_call(struct node *n, void (*run)(struct node *n, struct job *job), uint64_t a0, uint64_t a1,
    uint32_t timeout_ms, struct call_result *r, struct err *e)
{
    return node_call_args(n, run, (uint64_t[CALL_ARGS]){a0, a1}, timeout_ms, r, e);
}

void call_answer(struct call *c, int code, const char *text, uint64_t num, void *gift)
{
    c->num = num;
    c->commit->gift = gift;
    commit_done(c->commit, code, text);
}
