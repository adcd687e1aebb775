/* The states, invariants and failure cases are described in work.h. */
#include "raft/util/work.h"

#include <assert.h>
#include <pthread.h>
#include <stdlib.h>

#include "vfs/paths/own_fds.h"
#include "vfs/util/thread.h"

struct work_list {
    struct work *first;
    struct work **end;
};

struct workers {
    /* Event loop thread only. */
    uv_async_t wake;     /* keeps the loop alive while `unfinished` is not 0 */
    unsigned unfinished; /* queued, and `done` has not been called yet */
    unsigned n_threads;
    pthread_t threads[WORKERS_MAX];

    pthread_mutex_t mutex; /* for the rest */
    pthread_cond_t changed;
    struct work_list queued;
    struct work_list finished;
    bool closing;
    unsigned n_ended; /* workers that have seen `closing` */
};

static void list_clear(struct work_list *list)
{
    list->first = NULL;
    list->end = &list->first;
}

static void list_append(struct work_list *list, struct work *work)
{
    work->next = NULL;
    *list->end = work;
    list->end = &work->next;
}

/* Runs queued work until the loop is closed. The last worker to end also closes the handle that wakes the loop. */
static void *worker_main(void *arg)
{
    struct workers *w = arg;
    bool is_last;

    pthread_mutex_lock(&w->mutex);
    while (!w->closing) {
        struct work *work = w->queued.first;

        if (work == NULL) {
            pthread_cond_wait(&w->changed, &w->mutex);
            continue;
        }
        w->queued.first = work->next;
        if (w->queued.first == NULL) {
            list_clear(&w->queued);
        }
        pthread_mutex_unlock(&w->mutex);
        work->run(work);
        pthread_mutex_lock(&w->mutex);
        list_append(&w->finished, work);
        pthread_mutex_unlock(&w->mutex);
        uv_async_send(&w->wake); /* the handle is closed only after this thread has left this loop */
        pthread_mutex_lock(&w->mutex);
    }
    is_last = ++w->n_ended == w->n_threads;
    pthread_mutex_unlock(&w->mutex);
    /* Not in work_loop_close, which the application's thread calls if a start fails: uv_run takes 12 KB of stack. */
    if (is_last && w->wake.data != NULL) {
        uv_close((uv_handle_t *)&w->wake, NULL);
        uv_run(w->wake.loop, UV_RUN_NOWAIT);
    }
    return NULL;
}

static bool start_worker(struct workers *w)
{
    bool started = thread_begin(&w->threads[w->n_threads], worker_main, w) == 0;

    w->n_threads += started;
    return started;
}

/* On the event loop: calls `done` for all work that has finished. */
static void on_finished(uv_async_t *wake)
{
    struct workers *w = wake->data;
    struct work *work;

    /* Take the whole list, so that the callbacks run without the mutex. */
    pthread_mutex_lock(&w->mutex);
    work = w->finished.first;
    list_clear(&w->finished);
    pthread_mutex_unlock(&w->mutex);
    while (work != NULL) {
        struct work *next = work->next; /* `done` may free the work or queue it again */

        assert(w->unfinished > 0);

        /* With no work left, this handle must no longer keep uv_run from returning. */
        if (--w->unfinished == 0) {
            uv_unref((uv_handle_t *)&w->wake);
        }
        work->done(work);
        work = next;
    }
}

/* The dynamic linker prefers a libuv that the host program exports to the one that dust was linked with. All 1.x
 * releases have the same binary interface, but a modified copy could write past the end of dust's structs. */
static bool libuv_is_compatible(void)
{
    return uv_version() >> 16 == UV_VERSION_MAJOR && uv_loop_size() <= sizeof(uv_loop_t) &&
           uv_handle_size(UV_ASYNC) <= sizeof(uv_async_t) && uv_handle_size(UV_POLL) <= sizeof(uv_poll_t) &&
           uv_handle_size(UV_PREPARE) <= sizeof(uv_prepare_t) && uv_handle_size(UV_TIMER) <= sizeof(uv_timer_t);
}

static void enter_in_children(void)
{
    pthread_atfork(NULL, NULL, own_fds_enter);
}

static void leave_in_children(void)
{
    pthread_atfork(NULL, NULL, own_fds_leave);
}

/* Calls uv_loop_init so that the descriptors which it opens count as dust's (vfs/paths/own_fds.h). With the first loop,
 * libuv also makes a pipe, and registers a handler that replaces it in each forked child. Such handlers run in the
 * order of their registration, so that pipe is dust's too. */
static int init_own_loop(uv_loop_t *loop)
{
    static pthread_once_t before = PTHREAD_ONCE_INIT, after = PTHREAD_ONCE_INIT;
    int rv;

    pthread_once(&before, enter_in_children);
    own_fds_enter();
    rv = uv_loop_init(loop);
    own_fds_leave();
    pthread_once(&after, leave_in_children);
    return rv;
}

/* Creates an event loop with worker threads of its own, and the handle through which they wake it. */
int work_loop_init(uv_loop_t *loop, struct err *e)
{
    struct workers *w;

    if (!libuv_is_compatible()) {
        return err_set(e, DUST_MISUSE,
            "this program contains its own libuv (%s), which is not compatible with the one that dust was built for. "
            "Run the member with `dust serve`; this program can then open the database as a client process",
            uv_version_string());
    }
    w = calloc(1, sizeof *w);
    if (w == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    if (init_own_loop(loop) != 0) {
        free(w);
        return err_set(e, DUST_NOMEM, "cannot create an event loop");
    }
    loop->data = w;
    pthread_mutex_init(&w->mutex, NULL);
    pthread_cond_init(&w->changed, NULL);
    list_clear(&w->queued);
    list_clear(&w->finished);
    while (w->n_threads < WORKERS_AT_START && start_worker(w)) {
    }
    if (w->n_threads == 0) {
        work_loop_close(loop);
        return err_set(e, DUST_NOMEM, "cannot start a thread");
    }
    if (uv_async_init(loop, &w->wake, on_finished) != 0) {
        work_loop_close(loop);
        return err_set(e, DUST_NOMEM, "cannot create an event loop");
    }

    /* The handle keeps uv_run from returning only while there is unfinished work (work_queue). */
    uv_unref((uv_handle_t *)&w->wake);
    w->wake.data = w;
    return DUST_OK;
}

/* Stops the workers, waits for them to end, and closes the loop. */
void work_loop_close(uv_loop_t *loop)
{
    struct workers *w = loop->data;

    assert(w->unfinished == 0); /* every `done` has been called */
    pthread_mutex_lock(&w->mutex);
    w->closing = true;
    pthread_cond_broadcast(&w->changed);
    pthread_mutex_unlock(&w->mutex);
    for (unsigned i = 0; i < w->n_threads; i++) {
        pthread_join(w->threads[i], NULL);
    }

    /* The loop's descriptors count as dust's own, so they are closed in the same way as they were opened. */
    own_fds_enter();
    uv_loop_close(loop);
    own_fds_leave();
    pthread_cond_destroy(&w->changed);
    pthread_mutex_destroy(&w->mutex);
    free(w);
}

void work_queue(uv_loop_t *loop, struct work *work, work_fn run, work_fn done)
{
    struct workers *w = loop->data;

    work->run = run;
    work->done = done;
    uv_ref((uv_handle_t *)&w->wake);
    if (++w->unfinished > w->n_threads && w->n_threads < WORKERS_MAX) {
        start_worker(w); /* if it fails, the work waits for an existing worker */
    }
    pthread_mutex_lock(&w->mutex);
    assert(w->n_threads > 0 && !w->closing); /* a worker will take it */
    list_append(&w->queued, work);
    pthread_mutex_unlock(&w->mutex);
    pthread_cond_signal(&w->changed);
}

bool work_owns(const uv_handle_t *handle)
{
    const struct workers *w = handle->loop->data;

    return handle == (const uv_handle_t *)&w->wake;
}
