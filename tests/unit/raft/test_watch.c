/* watch: a turn of the loop comes to an end. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "raft/node/loop.h"
#include "raft/node/parts.h"
#include "vfs/util/clock.h"

static uint64_t writes_until_ms;

/* A writer that is always back at once. */
bool __wrap_jobs_await_writer(struct node *n);
bool __wrap_jobs_await_writer(struct node *n)
{
    (void)n;
    return clock_ms() < writes_until_ms;
}

static void a_writer_does_not_keep_the_loop_from_its_sockets(void **state)
{
    static struct database db;
    struct node *n = parts_create(&db);

    (void)state;
    assert_non_null(n);
    turn_init(&db.turn, 1000, NULL, NULL);
    writes_until_ms = clock_ms() + 20000;
    loop_before_sleep(n);
    assert_true(clock_ms() < writes_until_ms);
    parts_destroy(n);
    turn_deinit(&db.turn);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_writer_does_not_keep_the_loop_from_its_sockets),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
