/* ages: which snapshot is older than the retention, and when the next is due, also with wrong clocks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/unit/tools/fake_clock.h"
#include "tools/dust/archive/core/ages.h"
#include "tools/dust/archive/core/retention.h"

#define DAY_MS ((uint64_t)86400000)
#define NONE 0
#define DAYS(...) taken_on((const unsigned[]){__VA_ARGS__, NONE})

static struct listed_snapshot listed[16];
static struct snapshot_list list = {.at = listed};
static struct ages ages;

/* The process starts on the day of the last snapshot, and finds these. */
static void taken_on(const unsigned *days)
{
    for (list.n = 0; days[list.n] != NONE; list.n++) {
        listed[list.n].id = (struct snapshot_id){list.n + 1, days[list.n] * DAY_MS * 1000, 1};
    }
    fake_wall_ms = days[list.n - 1] * DAY_MS;
    ages = (struct ages){.has_newest = false};
    ages_note_newest(&ages, &listed[list.n - 1].id, false);
}

static void pass(uint64_t ms)
{
    fake_wall_ms += ms;
    fake_monotonic_ms += ms;
}

static uint64_t day_of_base(unsigned keep_days)
{
    struct base base;

    assert_int_equal(ages_find_base(&ages, &list, keep_days * DAY_MS, &base, NULL), DUST_OK);
    return base.id != NULL ? base.id->time_us / 1000 / DAY_MS : NONE;
}

static void test_the_base_is_the_newest_that_is_old_enough(void **state)
{
    (void)state;
    DAYS(101, 102, 103, 104);
    assert_int_equal(day_of_base(4), NONE);
    assert_int_equal(day_of_base(2), 102);
    pass(DAY_MS - 1);
    assert_int_equal(day_of_base(2), 102);
    pass(1);
    assert_int_equal(day_of_base(2), 103);
    pass(100 * DAY_MS);
    assert_int_equal(day_of_base(2), 104);
}

static void test_a_clock_that_jumps_ahead_expires_nothing(void **state)
{
    (void)state;
    DAYS(101, 102, 103, 104);
    fake_wall_ms += 365 * DAY_MS;
    assert_int_equal(day_of_base(7), NONE);

    /* Nor does a snapshot that is taken by that clock. */
    listed[list.n++].id = (struct snapshot_id){5, fake_wall_ms * 1000, 1};
    ages_note_newest(&ages, &listed[4].id, true);
    assert_int_equal(day_of_base(7), NONE);
}

static void test_an_unusually_long_step_does_not_count(void **state)
{
    (void)state;
    DAYS(101, 102, 103, 104, 106);
    assert_int_equal(day_of_base(2), 104);
    DAYS(101, 102, 103, 104, 107);
    assert_int_equal(day_of_base(2), 102);
    DAYS(1, 101, 102, 103, 400);
    assert_int_equal(day_of_base(7), NONE);
    DAYS(101, 400);
    assert_int_equal(day_of_base(7), NONE);
}

static void test_times_in_the_future_or_out_of_order_are_ignored(void **state)
{
    (void)state;
    DAYS(101, 102, 1, 103, 104);
    assert_int_equal(day_of_base(2), 102);
    DAYS(101, 102, 900, 103, 104);
    assert_int_equal(day_of_base(2), 102);
}

static void test_a_snapshot_is_due_by_either_clock(void **state)
{
    (void)state;
    assert_true(ages_is_due(&(struct ages){.has_newest = false}, DAY_MS));
    DAYS(101);
    fake_wall_ms += DAY_MS - 1;
    assert_false(ages_is_due(&ages, DAY_MS));
    fake_wall_ms++;
    assert_true(ages_is_due(&ages, DAY_MS));
    DAYS(101);
    fake_monotonic_ms += DAY_MS;
    assert_true(ages_is_due(&ages, DAY_MS));
    DAYS(101);
    fake_wall_ms -= DAY_MS;
    assert_true(ages_is_due(&ages, DAY_MS));
}

static void test_an_unrecorded_retention_covers_the_snapshots(void **state)
{
    (void)state;
    assert_int_equal(retention_infer(&(struct snapshot_list){.n = 0}), 7 * DAY_MS);
    DAYS(1, 101, 108);
    assert_int_equal(retention_infer(&list), 7 * DAY_MS);
    DAYS(100, 101, 130);
    assert_true(retention_infer(&list) > 30 * DAY_MS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_base_is_the_newest_that_is_old_enough),
        cmocka_unit_test(test_a_clock_that_jumps_ahead_expires_nothing),
        cmocka_unit_test(test_an_unusually_long_step_does_not_count),
        cmocka_unit_test(test_times_in_the_future_or_out_of_order_are_ignored),
        cmocka_unit_test(test_a_snapshot_is_due_by_either_clock),
        cmocka_unit_test(test_an_unrecorded_retention_covers_the_snapshots),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
