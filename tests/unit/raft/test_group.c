/* group: which transactions leave together, and that none is left behind. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "raft/core/group.h"

#define SMALL 200 /* bytes */
#define NOW 5000000u
#define MAKING_US 20u /* of a transaction */

/* So many eager writers have just been answered, after writes that took so long, and the loop sleeps. */
static struct group answered_after(unsigned writers, uint64_t write_us)
{
    struct group g = {.in_flight = writers};

    for (int i = 0; i < 100; i++) {
        group_written(&g, write_us);
    }
    group_answered(&g, writers, writers, NOW);
    assert_false(group_look(&g, NOW));
    return g;
}

static struct group answered(unsigned writers)
{
    return answered_after(writers, 0);
}

/* How many come until the loop is woken, and takes them. */
static unsigned next_group(struct group *g)
{
    unsigned n = 1;

    while (!group_add(g, SMALL, 0, g->moved_us + MAKING_US)) {
        n++;
    }
    group_leave(g);
    assert_false(group_look(g, g->moved_us));
    return n;
}

static void a_lone_writer_waits_for_nobody(void **state)
{
    struct group g = answered(1);

    (void)state;
    assert_false(g.watched);
    assert_int_equal(next_group(&g), 1);
    assert_false(g.watched);
}

static void few_writers_make_one_group_and_many_two(void **state)
{
    struct group few = answered(5), many = answered(40);

    (void)state;
    assert_int_equal(next_group(&few), 5);
    assert_int_equal(next_group(&many), 20);
    assert_int_equal(next_group(&many), 20);
}

static void a_crowd_keeps_the_disk_busy(void **state)
{
    struct group g = answered(200);

    (void)state;
    assert_int_equal(next_group(&g), GROUP_FULL_MAX);
    assert_int_equal(next_group(&g), 100); /* the first is still in flight */
}

static void on_a_slow_disk_it_takes_more_writers_to_make_two(void **state)
{
    struct group one = answered_after(40, 1000), two = answered_after(80, 1000);

    (void)state;
    assert_int_equal(next_group(&one), 40);
    assert_int_equal(next_group(&two), GROUP_FULL_MAX);
}

static void a_slow_flush_does_not_part_those_that_could_share_it(void **state)
{
    struct group g = answered_after(1, 8000);

    (void)state;
    assert_true(group_add(&g, SMALL, 0, NOW));
    group_leave(&g);
    group_add(&g, SMALL, 0, NOW); /* of a second writer */
    assert_false(group_look(&g, NOW + 8000));
    group_answered(&g, 1, 1, NOW + 8000);
    assert_false(group_look(&g, NOW + 8000));
    assert_true(group_add(&g, SMALL, 0, NOW + 8000 + MAKING_US));
    assert_int_equal(g.held, 2);
}

static void a_disk_that_hangs_is_not_waited_for_as_long(void **state)
{
    struct group once = answered_after(40, 50), always = answered_after(2, 10000000);

    (void)state;
    group_written(&once, 10000000);
    assert_int_equal(next_group(&once), 20);
    next_group(&always);
    assert_false(group_add(&always, SMALL, 0, always.moved_us));
    assert_true(group_look(&always, always.moved_us + GROUP_WAIT_US + GROUP_WRITE_MAX_US));
}

static void a_large_one_leaves_at_once(void **state)
{
    struct group g = answered(5);

    (void)state;
    assert_true(group_add(&g, GROUP_FULL_BYTES, 0, NOW));
}

static void others_wait_only_for_what_is_in_flight(void **state)
{
    struct group g = answered(2);

    (void)state;
    assert_int_equal(next_group(&g), 2);
    assert_false(group_add(&g, SMALL, 0, g.moved_us));
    group_answered(&g, 2, 0, g.moved_us);
    assert_true(group_look(&g, g.moved_us));
}

static void who_does_not_come_back_is_waited_for_once(void **state)
{
    struct group g = answered(2);

    (void)state;
    assert_false(group_add(&g, SMALL, 0, NOW));
    assert_false(group_look(&g, NOW + GROUP_WAIT_US - 1));
    assert_true(g.watched);
    assert_true(group_look(&g, NOW + GROUP_WAIT_US));
    group_leave(&g);
    group_answered(&g, 1, 1, NOW + GROUP_WAIT_US);
    assert_false(group_look(&g, NOW + GROUP_WAIT_US));
    assert_true(group_add(&g, SMALL, 0, NOW + GROUP_WAIT_US));
}

static void a_trickle_does_not_hold_the_first_one(void **state)
{
    struct group g = answered(7);

    (void)state;
    for (unsigned us = 0; us < GROUP_HOLD_US; us += GROUP_WAIT_US - 1) {
        assert_false(group_look(&g, NOW + us));
        assert_false(group_add(&g, SMALL, 0, NOW + us));
    }
    assert_true(group_add(&g, SMALL, 0, NOW + GROUP_HOLD_US));
}

static void a_long_queue_for_the_turn_is_company(void **state)
{
    struct group few = answered(2), many = answered(2);

    (void)state;
    assert_false(group_add(&few, SMALL, GROUP_FULL_MIN - 1, NOW));
    assert_int_equal(next_group(&few), 1);
    assert_false(group_add(&many, SMALL, 39, NOW));
    assert_int_equal(next_group(&many), 19);
}

static void without_answers_the_loop_rests_and_is_woken(void **state)
{
    struct group g = answered(5);

    (void)state;
    next_group(&g);
    assert_false(group_look(&g, g.moved_us + GROUP_WAIT_US));
    assert_false(g.watched);
    assert_true(group_add(&g, SMALL, 0, g.moved_us + GROUP_WAIT_US));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_lone_writer_waits_for_nobody),
        cmocka_unit_test(few_writers_make_one_group_and_many_two),
        cmocka_unit_test(a_crowd_keeps_the_disk_busy),
        cmocka_unit_test(on_a_slow_disk_it_takes_more_writers_to_make_two),
        cmocka_unit_test(a_slow_flush_does_not_part_those_that_could_share_it),
        cmocka_unit_test(a_disk_that_hangs_is_not_waited_for_as_long),
        cmocka_unit_test(a_large_one_leaves_at_once),
        cmocka_unit_test(others_wait_only_for_what_is_in_flight),
        cmocka_unit_test(who_does_not_come_back_is_waited_for_once),
        cmocka_unit_test(a_trickle_does_not_hold_the_first_one),
        cmocka_unit_test(a_long_queue_for_the_turn_is_company),
        cmocka_unit_test(without_answers_the_loop_rests_and_is_woken),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
