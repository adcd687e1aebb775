/* row: when members may hear of commits later. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "raft/replication/row.h"

/* Does it go on after so many more commits, so far apart? */
static bool after(struct row *r, unsigned commits, uint64_t apart_ms)
{
    while (commits-- > 0) {
        row_add(r, 1, r->last_ms + apart_ms);
    }
    return row_goes_on(r, r->last_ms);
}

static void a_few_commits_are_none(void **state)
{
    struct row r = {0};

    (void)state;
    assert_false(after(&r, ROW_LONG - 1, 1));
    assert_true(after(&r, 1, 1));
    assert_false(row_goes_on(&r, r.last_ms + ROW_PAUSE_MS));
}

static void it_outlasts_a_slow_flush_but_not_many(void **state)
{
    struct row r = {0};

    (void)state;
    after(&r, 1000, 1);
    assert_true(after(&r, 1, ROW_END_MS - 1));
    assert_false(after(&r, 4, ROW_PAUSE_MS));
}

static void a_long_pause_ends_it(void **state)
{
    struct row r = {0};

    (void)state;
    after(&r, 1000, 1);
    assert_false(after(&r, 1, ROW_END_MS));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_few_commits_are_none),
        cmocka_unit_test(it_outlasts_a_slow_flush_but_not_many),
        cmocka_unit_test(a_long_pause_ends_it),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
