/* pace: which writers are waited for. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "vfs/write/pace.h"

/* Commits in bursts of so many, with so long between two of a burst. In how many of a thousand is it eager? */
static unsigned eager_of(unsigned burst, uint64_t away_us)
{
    struct pace p = {0};
    uint64_t now_us = 1;
    unsigned eager = 0;

    for (unsigned i = 0; i < 2000; i++) {
        now_us += i % burst == 0 ? PACE_PAUSE_US : away_us;
        pace_asked(&p, now_us);
        now_us += 10 * PACE_PAUSE_US; /* to wait for the turn, and ask again, is no pause of its own */
        pace_asked(&p, now_us);
        eager += i >= 1000 && pace_is_eager(&p);
        pace_returned(&p, now_us);
    }
    return eager;
}

static void who_seldom_pauses_is_eager(void **state)
{
    (void)state;
    assert_int_equal(eager_of(300, 1), 1000);
}

static void who_works_between_commits_is_not(void **state)
{
    (void)state;
    assert_int_equal(eager_of(300, PACE_QUICK_US), 0);
}

static void nor_who_writes_in_short_bursts(void **state)
{
    (void)state;
    assert_int_equal(eager_of(1, 1), 0);
    assert_int_equal(eager_of(PACE_PAUSE_COST / 2, 1), 0);
}

static void the_first_pause_is_soon_forgotten(void **state)
{
    struct pace p = {0};

    (void)state;
    for (unsigned pauses = 1; pauses <= 2; pauses++) {
        for (unsigned i = 0; i <= PACE_EAGER; i++) {
            pace_returned(&p, 1);
            pace_asked(&p, i == 0 ? 1 + PACE_PAUSE_US : 1);
        }
        assert_int_equal(pace_is_eager(&p), pauses == 1);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(who_seldom_pauses_is_eager),
        cmocka_unit_test(who_works_between_commits_is_not),
        cmocka_unit_test(nor_who_writes_in_short_bursts),
        cmocka_unit_test(the_first_pause_is_soon_forgotten),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
