/* The event loop's own workers: raft/util/work.h. */
#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "raft/util/work.h"

#define N_WORKS (3 * WORKERS_MAX)

static unsigned threads_allowed;
static size_t extra_loop_bytes;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,readability-identifier-naming) */
int __real_pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*run)(void *), void *arg);
int __wrap_pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*run)(void *), void *arg);
size_t __wrap_uv_loop_size(void);

int __wrap_pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*run)(void *), void *arg)
{
    if (threads_allowed == 0) {
        return EAGAIN;
    }
    threads_allowed--;
    return __real_pthread_create(thread, attributes, run, arg);
}

size_t __wrap_uv_loop_size(void)
{
    return sizeof(uv_loop_t) + extra_loop_bytes;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,readability-identifier-naming) */

struct probe {
    struct work work;
    sem_t *wait_for;
    sem_t *post;
    bool signals_blocked;
    bool done;
};

static void run(struct work *work)
{
    struct probe *p = work->data;
    sigset_t mask;

    pthread_sigmask(SIG_SETMASK, NULL, &mask);
    p->signals_blocked = sigismember(&mask, SIGTERM) == 1;
    if (p->wait_for != NULL) {
        sem_wait(p->wait_for);
    }
    if (p->post != NULL) {
        sem_post(p->post);
    }
}

static void done(struct work *work)
{
    ((struct probe *)work->data)->done = true;
}

static void run_all(struct probe *probes, unsigned n)
{
    uv_loop_t loop;

    assert_int_equal(work_loop_init(&loop, NULL), DUST_OK);
    for (unsigned i = 0; i < n; i++) {
        probes[i].work.data = &probes[i];
        work_queue(&loop, &probes[i].work, run, done);
    }
    uv_run(&loop, UV_RUN_DEFAULT);
    for (unsigned i = 0; i < n; i++) {
        assert_true(probes[i].done);
        assert_true(probes[i].signals_blocked);
    }
    work_loop_close(&loop);
}

static void blocked_work_does_not_delay_other_work(void **state)
{
    sem_t gate;
    struct probe probes[N_WORKS] = {[0].wait_for = &gate, [N_WORKS - 1].post = &gate};

    (void)state;
    sem_init(&gate, 0, 0);
    threads_allowed = WORKERS_MAX + 1;
    run_all(probes, N_WORKS);
    assert_int_equal(threads_allowed, 1);
    sem_destroy(&gate);
}

static void one_thread_is_enough(void **state)
{
    struct probe probes[N_WORKS] = {0};

    (void)state;
    threads_allowed = 1;
    run_all(probes, N_WORKS);
}

static void no_thread_is_an_error(void **state)
{
    uv_loop_t loop;
    struct err e;

    (void)state;
    threads_allowed = 0;
    assert_int_equal(work_loop_init(&loop, &e), DUST_NOMEM);
    assert_string_equal(e.text, "cannot start a thread");
}

static void a_libuv_with_larger_structs_is_refused(void **state)
{
    uv_loop_t loop;

    (void)state;
    threads_allowed = 1;
    extra_loop_bytes = 8;
    assert_int_equal(work_loop_init(&loop, NULL), DUST_MISUSE);
    extra_loop_bytes = 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(blocked_work_does_not_delay_other_work),
        cmocka_unit_test(one_thread_is_enough),
        cmocka_unit_test(no_thread_is_an_error),
        cmocka_unit_test(a_libuv_with_larger_structs_is_refused),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
