/* wakeup: a thread that sleeps until another tells it something. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <pthread.h>

#include "vfs/util/clock.h"
#include "vfs/util/wakeup.h"

#define ROUNDS 20000u

static void told_before_it_slept(void **state)
{
    struct wakeup w = {0};
    struct timespec until = deadline_in_ms(60000);
    uint32_t seen = wakeup_seen(&w);

    (void)state;
    assert_null(wakeup_tell(&w)); /* nobody to be woken */
    assert_true(wakeup_wait(&w, seen, &until));
}

static void time_is_up(void **state)
{
    struct wakeup w = {0};
    struct timespec until = deadline_in_ms(5);

    (void)state;
    while (wakeup_wait(&w, wakeup_seen(&w), &until)) { /* it may wake for no reason */
    }
    assert_true(wakeup_seen(&w) == 0);
}

struct pair {
    struct wakeup to[2];
    _Atomic uint32_t count[2];
};

/* Each waits for the other's count to reach its own. */
static void play(struct pair *p, int me)
{
    struct timespec until = deadline_in_ms(60000);

    for (uint32_t i = 1; i <= ROUNDS; i++) {
        atomic_fetch_add(&p->count[me], 1);
        wakeup_call(wakeup_tell(&p->to[!me]));
        while (atomic_load(&p->count[!me]) < i) {
            uint32_t seen = wakeup_seen(&p->to[me]);

            if (atomic_load(&p->count[!me]) < i) {
                assert_true(wakeup_wait(&p->to[me], seen, &until));
            }
        }
    }
}

static void *other(void *arg)
{
    play(arg, 1);
    return NULL;
}

static void nothing_is_slept_through(void **state)
{
    struct pair p = {0};
    pthread_t t;

    (void)state;
    assert_int_equal(pthread_create(&t, NULL, other, &p), 0);
    play(&p, 0);
    pthread_join(t, NULL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(told_before_it_slept),
        cmocka_unit_test(time_is_up),
        cmocka_unit_test(nothing_is_slept_through),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
