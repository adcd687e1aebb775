/* The queue between SQL threads and the event loop thread.
 *
 *   detached ──jobs_start──▶ attached ──jobs_stop──▶ detached ──jobs_halt_locked──▶ halted
 *
 *   detached   there is no event loop, as during a restart: jobs are queued, and nobody is woken
 *   attached   posting a job wakes the event loop, unless the job waits for a group commit
 *   halted     the thread has ended: a job runs on the thread that posts it
 *
 * Invariants
 *   - Every job runs exactly once, and queued jobs run in the order of posting.
 *   - Every job function can handle a member that has stopped.
 *   - The event loop is woken at most once between two calls of jobs_run_queued.
 *
 * Failure case: the event loop hangs, usually on its disk. A caller gives up GRACE_MS after its deadline. The call
 * stays allocated until the event loop answers it. jobs_inspect gives up after an election timeout without a tick, and
 * from then on at once. */
#include "raft/core/jobs.h"

#include <stdlib.h>
#include <string.h>

#include "raft/core/group.h"
#include "raft/core/state.h"
#include "raft/util/bell.h"
#include "vfs/util/clock.h"

#define GRACE_MS 5000u /* the event loop answers a call by its deadline; this is extra time for a busy one */
#define INSPECT_MS 7000u
#define STALL_MIN_MS 1000u
#define MOMENT_MS 250u
#define STALLED_TEXT                                                                                                   \
    "this member's event loop thread does not answer. Check whether its disk is stuck, or nobody reads its log output"
#define AWAIT_US 150u /* enough for a writer to wake up and make a small transaction */

struct job_queue {
    /* Under the node's mutex. */
    struct job *first, **tail;
    struct group group; /* the transactions among the jobs */
    bool signalled;     /* the event loop has been woken for the queued jobs */
    bool attached;
    bool halted;

    struct bell bell;                  /* any thread may ring it */
    _Atomic uint64_t stalled_after_ms; /* the tick after which jobs_inspect has found the event loop stalled */

    /* Event loop thread only. */
    struct job *deferred;
    struct job *parked;
    bool listening; /* the bell has a handle in the event loop */
    uv_timer_t group_timer;
};

/* ---- lifecycle ---- */

struct job_queue *jobs_new(void)
{
    struct job_queue *q = calloc(1, sizeof *q);

    if (q != NULL) {
        q->tail = &q->first;
    }
    return q;
}

static void on_bell(void *node)
{
    jobs_run_queued(node);
}

int jobs_init(struct node *n, struct err *e)
{
    return bell_open(&n->jobs->bell, on_bell, n, e);
}

void jobs_deinit(struct node *n)
{
    bell_close(&n->jobs->bell);
}

/* Attaches the queue to a new event loop, so that posting a job wakes that loop. */
int jobs_start(struct node *n, struct err *e)
{
    struct job_queue *q = n->jobs;
    int rv;

    uv_timer_init(&n->loop, &q->group_timer);
    rv = bell_listen(&q->bell, &n->loop, e);
    if (rv != DUST_OK) {
        return rv;
    }
    q->listening = true;
    pthread_mutex_lock(&n->mutex);
    q->attached = true;

    /* These flags were about the previous event loop. Left set, they would keep this one from being woken. */
    q->signalled = q->group.watched = false;
    pthread_mutex_unlock(&n->mutex);
    return DUST_OK;
}

void jobs_stop(struct node *n)
{
    struct job_queue *q = n->jobs;

    pthread_mutex_lock(&n->mutex);
    q->attached = false;
    pthread_mutex_unlock(&n->mutex);
    if (q->listening) {
        q->listening = false;
        node_close_handle(bell_handle(&q->bell));
    }
    node_close_handle((uv_handle_t *)&q->group_timer);
}

void jobs_halt_locked(struct node *n)
{
    n->ticked_ms = 0;
    n->jobs->halted = true;
}

/* ---- posting ---- */

/* Releases the node's mutex, and wakes the event loop if `wake` is set and nobody has yet. The order matters, because
 * the loop needs the mutex as soon as it is awake. */
static void unlock(struct node *n, bool wake)
{
    struct job_queue *q = n->jobs;
    bool ring = wake && !q->signalled && q->attached;

    q->signalled = q->signalled || ring;
    pthread_mutex_unlock(&n->mutex);
    if (ring) {
        bell_ring(&q->bell);
    }
}

/* Queues the job, or runs it here if the event loop thread has ended. The caller holds the node's mutex. */
static void post_and_unlock(struct node *n, struct job *job, bool wake)
{
    struct job_queue *q = n->jobs;

    job->next = NULL;
    if (q->halted) {
        group_leave(&q->group);
        pthread_mutex_unlock(&n->mutex);
        job->run(n, job);
        return;
    }
    *q->tail = job;
    q->tail = &job->next;
    unlock(n, wake);
}

/* Queue a job and wake the event loop. The job's memory has to stay valid until it has run. */
static void jobs_post(struct node *n, struct job *job)
{
    pthread_mutex_lock(&n->mutex);
    post_and_unlock(n, job, true);
}

bool jobs_post_unless_halted(struct node *n, struct job *job)
{
    pthread_mutex_lock(&n->mutex);
    if (n->jobs->halted) {
        pthread_mutex_unlock(&n->mutex);
        return false;
    }
    post_and_unlock(n, job, true);
    return true;
}

void jobs_post_grouped(struct replica *r, struct job *job, size_t bytes)
{
    struct node *n = r->node;
    unsigned queued = turn_queued(&r->db->turn);

    pthread_mutex_lock(&n->mutex);
    post_and_unlock(n, job, group_add(&n->jobs->group, bytes, queued, clock_us()));
}

void jobs_flush_group(void *replica)
{
    struct node *n = ((struct replica *)replica)->node;

    pthread_mutex_lock(&n->mutex);
    unlock(n, n->jobs->group.held != 0);
}

void jobs_wake(struct node *n)
{
    pthread_mutex_lock(&n->mutex);
    unlock(n, true);
}

/* ---- running ---- */

/* Takes all posted jobs out of the queue, and runs them in the order of posting. */
void jobs_run_queued(struct node *n)
{
    struct job_queue *q = n->jobs;
    struct job *job, *next;
    bool transactions;

    pthread_mutex_lock(&n->mutex);
    transactions = q->group.held != 0;
    job = q->first;
    q->first = NULL;
    q->tail = &q->first;
    q->signalled = false;
    group_leave(&q->group);
    pthread_mutex_unlock(&n->mutex);

    /* The jobs run without the mutex. A job may be freed by running it, so its successor is read first. */
    for (; job != NULL; job = next) {
        next = job->next;
        job->run(n, job);
    }

    /* This comes after the last job, so that the transactions of a group are handled together. */
    if (transactions) {
        n->events->transactions_queued(n);
    }
}

void jobs_defer(struct node *n, struct job *job)
{
    job->next = n->jobs->deferred;
    n->jobs->deferred = job;
}

void jobs_run_deferred(struct node *n)
{
    struct job_queue *q = n->jobs;

    while (q->deferred != NULL) {
        struct job *job = q->deferred;

        q->deferred = job->next;
        job->run(n, job);
    }
}

void call_park(struct node *n, struct call *c)
{
    c->job.next = n->jobs->parked;
    n->jobs->parked = &c->job;
}

bool call_may_wait(const struct node *n, const struct call *c)
{
    return !node_is_ending(n) && clock_ms() < c->deadline_ms;
}

void jobs_run_parked(struct node *n)
{
    struct job *job = n->jobs->parked, *next;

    /* Detach the list first, because a job that still has to wait parks itself again. */
    n->jobs->parked = NULL;
    for (; job != NULL; job = next) {
        next = job->next;
        job->run(n, job);
    }
}

/* ---- group commit ---- */

/* The timer only wakes the event loop, which calls jobs_check_group before it sleeps again. */
static void on_group_timer(uv_timer_t *timer)
{
    (void)timer;
}

void jobs_look_again(struct node *n)
{
    uv_timer_t *timer = &n->jobs->group_timer;

    if (!uv_is_active((uv_handle_t *)timer)) {
        uv_timer_start(timer, on_group_timer, GROUP_LOOK_MS, 0);
    }
}

/* Runs the waiting transactions if their group commit is due, or else sets a timer to check again. */
void jobs_check_group(struct node *n, bool at_once)
{
    struct job_queue *q = n->jobs;
    bool due, watched;

    pthread_mutex_lock(&n->mutex);
    due = group_look(&q->group, clock_us());
    watched = q->group.watched;

    /* Waking the event loop has it run the jobs in its next iteration. */
    unlock(n, due && !at_once);
    FOR_EACH_REPLICA (r, n) {
        watched = turn_watch_lobby(&r->db->turn) || watched;
    }
    if (watched) {
        jobs_look_again(n);
    }
    if (due && at_once) {
        jobs_run_queued(n);
    }
}

bool jobs_await_writer(struct node *n)
{
    struct job_queue *q = n->jobs;
    bool expected;

    if (!node_is_leader(n) || n->raft.configuration.n != 1) {
        return false;
    }
    pthread_mutex_lock(&n->mutex);
    expected = group_is_lone(&q->group) && !q->signalled;
    pthread_mutex_unlock(&n->mutex);
    return expected && bell_await(&q->bell, AWAIT_US);
}

void jobs_group_written(struct node *n, uint64_t took_us)
{
    pthread_mutex_lock(&n->mutex);
    group_written(&n->jobs->group, took_us);
    pthread_mutex_unlock(&n->mutex);
}

void jobs_group_answered(struct replica *r, unsigned count, unsigned back_to_back, uint64_t now_us)
{
    struct node *n = r->node;

    pthread_mutex_lock(&n->mutex);
    group_answered(&n->jobs->group, count, back_to_back, now_us);
    pthread_mutex_unlock(&n->mutex);
    turn_answered(&r->db->turn, back_to_back != 0, now_us);
}

/* ---- calls ---- */

/* Posts a call, and waits for its answer for timeout_ms plus grace_ms. COMMIT_PENDING: there is no answer yet. */
static int call_and_wait(struct node *n, job_fn run, const uint64_t arg[CALL_ARGS], const void *bytes, size_t len,
    uint32_t timeout_ms, uint32_t grace_ms, struct call_result *r, struct err *e)
{
    struct commit *commit = commit_new(sizeof(struct call) + len + 1);
    struct call *c;
    int rv;

    if (commit == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    c = commit_room(commit);
    c->job.run = run;
    c->commit = commit;
    memcpy(c->arg, arg, sizeof c->arg);
    c->len = len;
    if (len != 0) {
        memcpy(c->bytes, bytes, len);
    }
    c->deadline_ms = clock_ms() + timeout_ms;
    jobs_post(n, &c->job);
    rv = commit_wait(commit, timeout_ms + grace_ms, e);
    if (rv == DUST_OK && r != NULL) {
        r->num = c->num;
        r->data = commit->gift;
        commit->gift = NULL;
    }

    /* The event loop has its own reference, so it can still answer a call that was given up. */
    commit_unref(commit);
    return rv;
}

int jobs_call_bytes(struct node *n, job_fn run, const uint64_t arg[CALL_ARGS], const void *bytes, size_t len,
    uint32_t timeout_ms, struct call_result *r, struct err *e)
{
    int rv = call_and_wait(n, run, arg, bytes, len, timeout_ms, GRACE_MS, r, e);

    return rv == COMMIT_PENDING ? err_set(e, DUST_BUSY, STALLED_TEXT) : rv;
}

int jobs_call_args(struct node *n, job_fn run, const uint64_t arg[CALL_ARGS], uint32_t timeout_ms,
    struct call_result *r, struct err *e)
{
    return jobs_call_bytes(n, run, arg, NULL, 0, timeout_ms, r, e);
}

int jobs_call(
    struct node *n, job_fn run, uint64_t a0, uint64_t a1, uint32_t timeout_ms, struct call_result *r, struct err *e)
{
    return jobs_call_args(n, run, (uint64_t[CALL_ARGS]){a0, a1}, timeout_ms, r, e);
}

/* Runs a call that only looks at the member, and gives up early if the event loop is stalled. A process that was
 * stopped has not ticked either, so the first caller gives the event loop a moment. */
int jobs_inspect(struct node *n, job_fn run, uint64_t a0, struct call_result *r, struct err *e)
{
    uint64_t until = clock_ms() + INSPECT_MS, ticked_ms = n->ticked_ms;
    uint64_t stall_ms = n->opt.election_ms > STALL_MIN_MS ? n->opt.election_ms : STALL_MIN_MS;

    /* Fail at once if the event loop has not ticked since an earlier caller found it stalled. */
    while (ticked_ms != n->jobs->stalled_after_ms || ticked_ms == 0) {
        uint64_t now = clock_ms(), stalled_ms = ticked_ms + stall_ms < until ? ticked_ms + stall_ms : until;
        uint64_t wait_ms = stalled_ms > now + MOMENT_MS ? stalled_ms - now : MOMENT_MS;
        int rv = call_and_wait(n, run, (uint64_t[CALL_ARGS]){a0}, NULL, 0, (uint32_t)wait_ms, 0, r, e);

        if (rv != COMMIT_PENDING) {
            return rv;
        }

        /* A loop that has ticked meanwhile is only busy, and is asked again until the time is up. */
        if (n->ticked_ms == ticked_ms || clock_ms() >= until) {
            n->jobs->stalled_after_ms = ticked_ms;
            break;
        }
        ticked_ms = n->ticked_ms;
    }
    return err_set(e, DUST_BUSY, STALLED_TEXT);
}

int jobs_list(struct node *n, job_fn run, void *array, unsigned *count, struct err *e)
{
    struct call_result r = {.data = NULL};
    int rv = jobs_inspect(n, run, 0, &r, e);

    memcpy(array, (void *)&r.data, sizeof r.data);
    *count = (unsigned)r.num;
    return rv;
}

void call_answer(struct call *c, int code, const char *text, uint64_t num, void *data)
{
    c->num = num;
    c->commit->gift = data;
    commit_done(c->commit, code, text);
}

bool call_refuse_if_offline(struct node *n, struct call *c)
{
    if (n->state == NODE_FAILED) {
        call_answer(c, n->failure.code, n->failure.text, 0, NULL);
        return true;
    }
    if (n->stopping) {
        call_answer(c, node_is_ending(n) ? DUST_CLOSED : DUST_AGAIN, "this member is shutting down", 0, NULL);
        return true;
    }
    return false;
}
