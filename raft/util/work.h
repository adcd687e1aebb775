/* work - an event loop with its own worker threads, for calls that may block.
 *
 * libuv's thread pool belongs to the whole process. A host program that uses libuv itself, such as Node.js, can keep
 * that pool busy and shuts it down at exit, so dust does not use it.
 *
 *   queued ──a worker is free──▶ running ──▶ finished ──the event loop wakes up──▶ `done` is called
 *
 * Invariants
 *   - From work_loop_init to work_loop_close there is at least one worker, so queuing cannot fail.
 *   - uv_run does not return before every `done` has been called.
 *   - Workers block all signals.
 *
 * Failure cases
 *   - No worker can be started: work_loop_init fails.
 *   - Only some can be started: work waits for those, and work_queue tries again when they are all busy.
 *   - The process forks: the child has no workers and must not use its parent's loop. It can create its own.
 *   - The host program exports a libuv with larger structs than dust was compiled for: work_loop_init fails. */
#ifndef DUST_RAFT_UTIL_WORK_H
#define DUST_RAFT_UTIL_WORK_H

#include <stdbool.h>
#include <uv.h>

#include "vfs/util/err.h"

#define WORKERS_AT_START 4u /* per event loop */
#define WORKERS_MAX 8u      /* the others are started when all are busy */

struct work;
typedef void (*work_fn)(struct work *work);

struct work {
    void *data; /* the caller's; the other fields are private */
    struct work *next;
    work_fn run;
    work_fn done;
};

/* Initialises the loop and starts its workers. Uses loop->data. `e` may be NULL. */
int work_loop_init(uv_loop_t *loop, struct err *e);

/* Stops the workers and closes the loop. Call it when uv_run has returned and all other handles are closed. */
void work_loop_close(uv_loop_t *loop);

/* Calls `run` on a worker, and then `done` on the event loop. *work must stay valid until then. Event loop thread only.
 */
void work_queue(uv_loop_t *loop, struct work *work, work_fn run, work_fn done);

/* Is this the handle that wakes the loop for finished work? Only work_loop_close may close it. */
bool work_owns(const uv_handle_t *handle);

#endif
