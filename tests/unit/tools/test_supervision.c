/* supervision: the limits, which take minutes in a real run. tests/run/test_supervision.py has real programs. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tools/dust/run/supervision.h"

#define STEP_MS 200U
#define HOUR_MS 3600000U

static const struct observation passing = {.check = {.is_known = true, .passes = true}};
static const struct observation failing = {.check = {.is_known = true, .took_ms = STEP_MS}};

/* The time until the verdict, or 0 if the program is still kept after `ms`. */
static uint64_t until(struct supervision *s, struct observation o, uint64_t ms, enum verdict expected)
{
    o.elapsed_ms = STEP_MS;
    for (uint64_t passed = STEP_MS; passed <= ms; passed += STEP_MS) {
        enum verdict verdict = supervision_judge(s, &o);

        if (verdict != VERDICT_KEEP) {
            assert_int_equal(verdict, expected);
            return passed;
        }
    }
    return 0;
}

static struct supervision running(void)
{
    struct supervision s = {.has_check = true, .health_timeout_ms = FAILING_MS};

    supervision_begin_run(&s);
    assert_int_equal(until(&s, passing, STEP_MS, VERDICT_KEEP), 0);
    return s;
}

static void test_a_start_has_minutes_and_more_each_time(void **state)
{
    static const uint64_t minutes[] = {5, 10, 20, 40, 40};
    struct supervision s = {.has_check = true, .health_timeout_ms = FAILING_MS};

    (void)state;
    for (size_t i = 0; i < sizeof minutes / sizeof minutes[0]; i++) {
        supervision_begin_run(&s);
        assert_int_equal(until(&s, failing, HOUR_MS, VERDICT_NEVER_STARTED), minutes[i] * 60000);
    }
    supervision_begin_run(&s);
    until(&s, passing, STEP_MS, VERDICT_KEEP);
    supervision_begin_run(&s);
    assert_int_equal(until(&s, failing, HOUR_MS, VERDICT_NEVER_STARTED), START_MS);
}

static void test_only_failures_in_a_row_count(void **state)
{
    struct supervision s = running();

    (void)state;
    for (int i = 0; i < 10; i++) {
        assert_int_equal(until(&s, failing, FAILING_MS - STEP_MS, VERDICT_KEEP), 0);
        assert_int_equal(until(&s, passing, STEP_MS, VERDICT_KEEP), 0);
    }
    assert_int_equal(until(&s, failing, HOUR_MS, VERDICT_HUNG), FAILING_MS);
}

static void test_a_check_that_timed_out_counts_from_its_beginning(void **state)
{
    struct supervision s = running();
    struct observation o = failing;

    (void)state;
    o.check.took_ms = HOUR_MS; /* this process was stopped too */
    assert_int_equal(
        until(&s, o, HOUR_MS, VERDICT_HUNG), FAILING_MS - supervision_check_timeout_ms(FAILING_MS) + STEP_MS);
}

static void test_waiting_for_dust_does_not_count_unless_it_is_stopped(void **state)
{
    struct supervision s = running();
    struct observation o = failing;

    (void)state;
    o.is_kept_waiting = true;
    assert_int_equal(until(&s, o, HOUR_MS, VERDICT_KEEP), 0);
    o = failing;
    o.advice.delays_writes = true;
    assert_int_equal(until(&s, o, HOUR_MS, VERDICT_KEEP), 0);
    supervision_begin_run(&s);
    assert_int_equal(until(&s, o, HOUR_MS, VERDICT_KEEP), 0);
    o.is_stopped = true;
    assert_int_equal(until(&s, o, HOUR_MS, VERDICT_HUNG), FAILING_MS);
}

static void test_it_has_as_long_again_after_a_large_transaction(void **state)
{
    struct supervision s = running();
    struct observation o = failing;

    (void)state;
    o.advice.is_loaded = true;
    assert_int_equal(until(&s, o, 20000, VERDICT_KEEP), 0);
    assert_int_equal(until(&s, failing, HOUR_MS, VERDICT_HUNG), 20000 + FAILING_MS - STEP_MS);
}

static void test_an_obstacle_needs_a_successor_and_no_load(void **state)
{
    struct supervision s = {.has_check = false};
    struct observation o = {.advice.obstacle = OBSTACLE_FULL_DISK};

    (void)state;
    supervision_begin_run(&s);
    assert_int_equal(until(&s, o, HOUR_MS, VERDICT_KEEP), 0);
    o.advice = (struct program_advice){.obstacle = OBSTACLE_SLOW_DISK, .has_successor = true, .is_loaded = true};
    assert_int_equal(until(&s, o, HOUR_MS, VERDICT_KEEP), 0);
    o.advice.is_loaded = false;
    assert_int_equal(until(&s, o, 300000, VERDICT_KEEP), 0); /* for the checkpoint */
    assert_in_range(until(&s, o, HOUR_MS, VERDICT_OBSTRUCTED), 9000, 10000);
}

static void test_the_back_off_doubles_until_a_run_lasts(void **state)
{
    static const uint64_t seconds[] = {1, 2, 4, 8, 16, 30, 30};
    const struct program_advice alone = {.has_successor = false};
    struct supervision s = running();

    (void)state;
    for (size_t i = 0; i < sizeof seconds / sizeof seconds[0]; i++) {
        assert_int_equal(supervision_back_off_ms(&s, &alone), seconds[i] * 1000);
        supervision_begin_run(&s);
        until(&s, passing, 59000, VERDICT_KEEP);
    }
    until(&s, passing, 1000, VERDICT_KEEP);
    assert_int_equal(supervision_back_off_ms(&s, &alone), 1000);
}

static void test_a_stuck_program_is_stopped_only_to_be_restarted(void **state)
{
    struct supervision s = running();
    struct observation stuck = passing;

    (void)state;
    stuck.is_stuck = true;
    assert_int_equal(until(&s, stuck, HOUR_MS, VERDICT_KEEP), 0);
    assert_int_equal(s.state, PROGRAM_FAILING);
    s.restarts = true;
    assert_int_equal(until(&s, passing, STEP_MS, VERDICT_KEEP), 0);
    assert_int_equal(s.state, PROGRAM_RUNNING);
    assert_int_equal(until(&s, stuck, HOUR_MS, VERDICT_STUCK), STUCK_MS);
}

static void test_a_program_that_commits_has_longer_but_not_for_ever(void **state)
{
    struct observation committing = failing;
    struct supervision s = running();

    (void)state;
    committing.has_committed = true;
    assert_int_equal(until(&s, committing, HOUR_MS, VERDICT_HUNG), FAILING_MS); /* it answers, with an error */

    /* The first unanswered check counts from its beginning. */
    s = running();
    committing.check.took_ms = 1000;
    assert_int_equal(until(&s, committing, HOUR_MS, VERDICT_HUNG), BUSY_FACTOR * FAILING_MS - 1000 + STEP_MS);

    s = running();
    assert_int_equal(until(&s, committing, 3 * (uint64_t)FAILING_MS, VERDICT_KEEP), 0);
    committing.has_committed = false;
    assert_int_equal(until(&s, committing, HOUR_MS, VERDICT_HUNG), FAILING_MS);

    s = running();
    s.health_timeout_ms = 60000;
    assert_int_equal(until(&s, failing, HOUR_MS, VERDICT_HUNG), 60000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_start_has_minutes_and_more_each_time),
        cmocka_unit_test(test_a_program_that_commits_has_longer_but_not_for_ever),
        cmocka_unit_test(test_only_failures_in_a_row_count),
        cmocka_unit_test(test_a_check_that_timed_out_counts_from_its_beginning),
        cmocka_unit_test(test_waiting_for_dust_does_not_count_unless_it_is_stopped),
        cmocka_unit_test(test_it_has_as_long_again_after_a_large_transaction),
        cmocka_unit_test(test_an_obstacle_needs_a_successor_and_no_load),
        cmocka_unit_test(test_the_back_off_doubles_until_a_run_lasts),
        cmocka_unit_test(test_a_stuck_program_is_stopped_only_to_be_restarted),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
