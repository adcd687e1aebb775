/* times: the point in time to which a restore goes, as users type it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdlib.h>

#include "tools/dust/common/times.h"

#define SECOND ((uint64_t)1000000)
#define NOW (1769868309 * SECOND) /* 2026-01-31T14:05:09Z */

static void assert_time(const char *text, uint64_t expected)
{
    uint64_t time_us = 1;

    if (!parse_time(text, NOW, &time_us) || time_us != expected) {
        fail_msg("\"%s\" is not read as %llu", text, (unsigned long long)expected);
    }
}

static void test_common_forms_name_the_same_time(void **state)
{
    static const char *const texts[] = {"2026-01-31T14:05:09Z", "2026-01-31t14:05:09z", "20260131T140509Z",
        " 2026-01-31 14:05:09 UTC\n", "2026-01-31T19:35:09+05:30", "2026-01-31 06:05:09-08", "2026-01-31T10:35:09-0330",
        "2026-02-01T04:05:09+14:00", "Sat 2026-01-31 14:05:09 UTC", "Sat, 31 Jan 2026 14:05:09 GMT",
        "31/Jan/2026:15:05:09 +0100", "Sat Jan 31 14:05:09 UTC 2026", "Sat Jan 31 15:05:09 2026 +0100",
        "2026-01-31 15:05:09 +0100 CET", "@1769868309", "now"};

    (void)state;
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        assert_time(texts[i], NOW);
    }
}

static void test_date_may_name_the_local_zone(void **state)
{
    static const char *const texts[] = {"Sat Jan 31 15:05:09 CET 2026", "Sat Jan 31 03:05:09 PM CET 2026\r\n",
        "Sat 31 Jan 2026 03:05:09 PM CET", "Sat 31 Jan 15:05:09 CET 2026", "Sat 2026-01-31 15:05:09 CET",
        "Sat Jan 31 11:05:09 -03 2026", "Sun Feb  1 12:05:09 AM +10 2026", "Sat Jan 31 12:05:09 PM -02 2026"};

    (void)state;
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        assert_time(texts[i], NOW);
    }
    assert_time("Sun Oct 26 02:30:00 CEST 2025", 1761438600 * SECOND);
    assert_time("Sun Oct 26 02:30:00 CET 2025", 1761442200 * SECOND);
}

static void test_seconds_and_fractions_are_optional(void **state)
{
    (void)state;
    assert_time("2026-01-31T14:05Z", NOW - 9 * SECOND);
    assert_time("2026-01-31T14:05:09.5Z", NOW + SECOND / 2);
    assert_time("2026-01-31T14:05:09.000001Z", NOW + 1);
    assert_time("2026-01-31T14:05:09.999999999Z", NOW + SECOND - 1);
    assert_time("@1769868309.25", NOW + SECOND / 4);
    assert_time("2024-02-29T00:00Z", 1709164800 * SECOND);
}

static void test_durations_count_back_but_not_beyond_1970(void **state)
{
    (void)state;
    assert_time("10m ago", NOW - 600 * SECOND);
    assert_time("1h ago", NOW - 3600 * SECOND);
    assert_time("7d ago", NOW - SECOND * 7 * 86400);
    assert_time("30000d ago", 0);
    assert_time("1969-12-31T23:59:59Z", 0);
}

static void test_what_is_ambiguous_or_impossible_is_refused(void **state)
{
    static const char *const texts[] = {"", "ago", "10m", "-10m ago", "10m ago x", "nowhere", "1769868309", "@", "@-1",
        "@1769868309000", "2026-01-31", "2026-01-31T14:05:09", "2026-01-31 14:05:09 CST", "2026-01-31 14:05 UTC+1",
        "2026-02-29T00:00Z", "2026-04-31T00:00Z", "2026-13-01T00:00Z", "2026-01-31T24:00Z", "2026-01-31T14:60Z",
        "2026-01-31T14:05:09.Z", "2026-01-31T14:05+24:00", "2026-01-31T14:05Z x", "Sat Jan 31 14:05:09 UTC",
        "2026-01-31 15:05 CEST", "2026-03-29 02:30 CET", "2026-01-31 15:05 PM CET", "213503982335d ago",
        "99999999999999999999d ago"};
    uint64_t time_us;

    (void)state;
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        if (parse_time(texts[i], NOW, &time_us)) {
            fail_msg("\"%s\" is accepted", texts[i]);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_common_forms_name_the_same_time),
        cmocka_unit_test(test_date_may_name_the_local_zone),
        cmocka_unit_test(test_seconds_and_fractions_are_optional),
        cmocka_unit_test(test_durations_count_back_but_not_beyond_1970),
        cmocka_unit_test(test_what_is_ambiguous_or_impossible_is_refused),
    };

    setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
