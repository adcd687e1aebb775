/* bell: no ring is lost, not between two loops either. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <pthread.h>
#include <sys/eventfd.h>

#include "raft/util/bell.h"

struct ear {
    struct bell bell;
    unsigned heard;
};

static void on_rung(void *ctx)
{
    struct ear *ear = ctx;

    if (++ear->heard == 1) {
        bell_ring(&ear->bell); /* while it is being heard */
    }
}

static void rings_are_heard_once_by_the_next_loop(void **state)
{
    struct ear ear;
    uv_loop_t loop;

    (void)state;
    assert_int_equal(bell_open(&ear.bell, on_rung, &ear, NULL), DUST_OK);
    for (int life = 0; life < 2; life++) {
        ear.heard = 0;
        for (int i = 0; i < 3; i++) {
            bell_ring(&ear.bell);
        }
        assert_int_equal(uv_loop_init(&loop), 0);
        assert_int_equal(bell_listen(&ear.bell, &loop, NULL), DUST_OK);
        for (int i = 0; i < 5; i++) {
            uv_run(&loop, UV_RUN_NOWAIT);
        }
        assert_int_equal(ear.heard, 2);
        uv_close(bell_handle(&ear.bell), NULL);
        uv_run(&loop, UV_RUN_DEFAULT);
        assert_int_equal(uv_loop_close(&loop), 0);
    }
    bell_close(&ear.bell);
}

static void *ring_when_awaited(void *bell)
{
    struct bell *b = bell;

    while (!atomic_load(&b->awaited)) {
    }
    bell_ring(b);
    return NULL;
}

static void a_ring_is_heard_by_who_awaits_it_or_else_by_the_loop(void **state)
{
    struct ear ear = {.heard = 1};
    pthread_t thread;
    eventfd_t rings;

    (void)state;
    assert_int_equal(bell_open(&ear.bell, on_rung, &ear, NULL), DUST_OK);
    assert_false(bell_await(&ear.bell, 10));
    bell_ring(&ear.bell);
    assert_int_equal(eventfd_read(ear.bell.fd, &rings), 0);
    assert_int_equal(pthread_create(&thread, NULL, ring_when_awaited, &ear.bell), 0);
    for (unsigned i = 0; i < BELL_RESTS; i++) {
        assert_false(bell_await(&ear.bell, 60000000));
    }
    assert_true(bell_await(&ear.bell, 60000000));
    pthread_join(thread, NULL);
    assert_int_equal(ear.heard, 2);
    assert_int_equal(eventfd_read(ear.bell.fd, &rings), -1);
    bell_close(&ear.bell);
}

static void who_waits_in_vain_again_and_again_does_so_ever_less_often(void **state)
{
    struct ear ear = {.heard = 1};
    unsigned waits = 0;

    (void)state;
    assert_int_equal(bell_open(&ear.bell, on_rung, &ear, NULL), DUST_OK);
    for (unsigned i = 0; i < 10 * BELL_RESTS_MAX; i++) {
        waits += ear.bell.rests == 0;
        assert_false(bell_await(&ear.bell, 1));
    }
    assert_in_range(waits, 10, 20);
    bell_close(&ear.bell);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(rings_are_heard_once_by_the_next_loop),
        cmocka_unit_test(a_ring_is_heard_by_who_awaits_it_or_else_by_the_loop),
        cmocka_unit_test(who_waits_in_vain_again_and_again_does_so_ever_less_often),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
