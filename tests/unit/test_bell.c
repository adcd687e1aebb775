/* bell: no ring is lost, not between two loops either. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "raft/bell.h"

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

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(rings_are_heard_once_by_the_next_loop),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
