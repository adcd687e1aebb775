/* jobs - how SQL threads reach the event loop thread. A job is work for that thread; a call is a job with an answer.
 * The states and invariants are at the top of jobs.c. */
#ifndef DUST_RAFT_CORE_JOBS_H
#define DUST_RAFT_CORE_JOBS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "vfs/util/err.h"
#include "vfs/write/commit.h"

struct node;
struct replica;
struct job;

typedef void (*job_fn)(struct node *n, struct job *job);

struct job {
    struct job *next;
    job_fn run;
};

#define CALL_ARGS 5

/* A call is allocated together with its `struct commit`, where the two threads meet. It lives until the event loop has
 * answered and the caller has either read the answer or given up. */
struct call {
    struct job job;
    struct commit *commit;
    uint64_t arg[CALL_ARGS];
    uint64_t deadline_ms; /* by clock_ms(); whoever keeps the call has to answer it by then */
    uint64_t num;         /* the number in the answer */
    struct call *next;    /* for forward.c, while the call waits for the leader's reply */
    uint64_t request;     /* for forward.c: the number of the request sent to the leader */
    size_t len;           /* of `bytes`, which a NUL follows */
    uint8_t bytes[];      /* a copy of what jobs_call_bytes was given */
};

struct call_result {
    uint64_t num;
    void *data; /* from malloc, or NULL; the caller frees it */
};

/* ---- lifecycle ---- */

/* Allocate the state. NULL: out of memory. */
struct job_queue *jobs_new(void);

/* Open and close the descriptor that wakes the event loop. jobs_deinit is safe without jobs_init. */
int jobs_init(struct node *n, struct err *e);
void jobs_deinit(struct node *n);

/* Attach the queue to a new event loop, and detach it. jobs_stop has to follow even if jobs_start fails. */
int jobs_start(struct node *n, struct err *e);
void jobs_stop(struct node *n);

/* The event loop thread is ending: from now on, a job is run by the thread that posts it. The caller holds the node's
 * mutex, and calls jobs_run_queued after releasing it. */
void jobs_halt_locked(struct node *n);

/* ---- any thread ---- */

/* For a job that must not run beside the last steps of the event loop thread. False: that thread is ending, and the job was
 * neither queued nor run. */
bool jobs_post_unless_halted(struct node *n, struct job *job);

/* Queue the job of a transaction of this size. It may wait for others, to share a group commit (group.h). */
void jobs_post_grouped(struct replica *r, struct job *job, size_t bytes);

/* Stop waiting for more transactions to join the group. This is replicator.hurry. */
void jobs_flush_group(void *replica);

/* Make the event loop go through one iteration. */
void jobs_wake(struct node *n);

/* ---- SQL threads ---- */

/* Run `run` on the event loop thread, with these arguments in its `struct call`, and wait for the answer. Returns the
 * answer's code; *r is filled in if that is DUST_OK. Waits for timeout_ms plus a few seconds for a busy event loop, and
 * then returns DUST_BUSY. r and e may be NULL. */
int jobs_call(
    struct node *n, job_fn run, uint64_t a0, uint64_t a1, uint32_t timeout_ms, struct call_result *r, struct err *e);

/* The same for a job that changes nothing and answers at once. DUST_BUSY: the event loop is stalled. */
int jobs_inspect(struct node *n, job_fn run, uint64_t a0, struct call_result *r, struct err *e);

/* The same for a job that answers with an array and its length. `array` is the address of the pointer to set. */
int jobs_list(struct node *n, job_fn run, void *array, unsigned *count, struct err *e);

/* The same with more arguments. */
int jobs_call_args(struct node *n, job_fn run, const uint64_t arg[CALL_ARGS], uint32_t timeout_ms,
    struct call_result *r, struct err *e);

/* The same with a copy of these bytes in the call. */
int jobs_call_bytes(struct node *n, job_fn run, const uint64_t arg[CALL_ARGS], const void *bytes, size_t len,
    uint32_t timeout_ms, struct call_result *r, struct err *e);

/* ---- the event loop thread ---- */

/* Answer a call. Takes ownership of `data`; `text` may be NULL. The call may be gone when this returns. */
void call_answer(struct call *c, int code, const char *text, uint64_t num, void *data);

/* If the member has failed or its instance is closing, answer the call with the reason and return true. */
bool call_refuse_if_offline(struct node *n, struct call *c);

/* Have the call's job run again before the event loop sleeps, and at each tick. The job answers it by its deadline. */
void call_park(struct node *n, struct call *c);
bool call_may_wait(const struct node *n, const struct call *c);
void jobs_run_parked(struct node *n);

/* Run a job before the event loop sleeps again. */
void jobs_defer(struct node *n, struct job *job);

/* Run the posted jobs, or the deferred ones. Any thread once the event loop thread has ended. */
void jobs_run_queued(struct node *n);
void jobs_run_deferred(struct node *n);

/* Call before the event loop sleeps. If a group commit is due, run its jobs: now if `at_once`, else in the next loop
 * iteration. If one is still forming, set a timer to check again. */
void jobs_check_group(struct node *n, bool at_once);

/* In a single-member cluster with one back-to-back writer, stay awake for a moment in case it submits again. With no
 * network involved, waking the event loop is a tenth of a commit's time. Returns true if jobs arrived and were run. */
bool jobs_await_writer(struct node *n);

/* Have the event loop wake up again within GROUP_LOOK_MS. */
void jobs_look_again(struct node *n);

/* Tell the group commit how long a log write took, and how many writers were answered (see group_answered). */
void jobs_group_written(struct node *n, uint64_t took_us);
void jobs_group_answered(struct replica *r, unsigned count, unsigned back_to_back, uint64_t now_us);

#endif
