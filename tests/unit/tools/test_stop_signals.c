/* stop_signals: each order of the signals. tests/run/test_stopping.py has real processes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tools/dust/run/stop_signals.h"

#define T 100000U

static void test_a_signal_to_dust_run_alone_is_passed_on_once(void **state)
{
    struct stop_signals s = {.has_sigterm = false};

    (void)state;
    assert_false(stop_signals_ask(&s, SIGHUP, T));
    stop_signals_witness(&s, SIGTERM, T - 5000);
    assert_true(stop_signals_ask(&s, SIGTERM, T));
    stop_signals_witness(&s, SIGINT, T);
    stop_signals_ask(&s, SIGTERM, T + 1);
    assert_int_equal(stop_signals_take_due(&s, T + 100), 0);
    assert_true(stop_signals_are_waiting(&s));
    assert_int_equal(stop_signals_take_due(&s, T + 250), SIGTERM);
    assert_int_equal(stop_signals_take_due(&s, T + 500), 0);
    assert_false(stop_signals_are_waiting(&s) || stop_signals_reached_all(&s, T + 500));
}

static void test_a_signal_to_all_is_not_passed_on_until_it_is_repeated(void **state)
{
    (void)state;
    for (uint64_t witnessed = T - 200; witnessed <= T + 200; witnessed += 400) {
        struct stop_signals s = {.has_sigterm = false};

        stop_signals_ask(&s, SIGTERM, T);
        stop_signals_witness(&s, SIGTERM, witnessed);
        assert_int_equal(stop_signals_take_due(&s, T + 5000), 0);
        assert_true(s.has_sigterm && stop_signals_reached_all(&s, T + 5000));
        stop_signals_ask(&s, SIGTERM, T + 6000);
        stop_signals_witness(&s, SIGTERM, T + 6000);
        assert_int_equal(stop_signals_take_due(&s, T + 6250), SIGTERM);
    }
}

static void test_a_program_that_dust_is_stopping_gets_no_second(void **state)
{
    struct stop_signals s = {.has_sigterm = true};

    (void)state;
    stop_signals_ask(&s, SIGTERM, T);
    stop_signals_ask(&s, SIGQUIT, T);
    assert_int_equal(stop_signals_take_due(&s, T + 250), SIGQUIT);
    assert_int_equal(stop_signals_take_due(&s, T + 250), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_signal_to_dust_run_alone_is_passed_on_once),
        cmocka_unit_test(test_a_signal_to_all_is_not_passed_on_until_it_is_repeated),
        cmocka_unit_test(test_a_program_that_dust_is_stopping_gets_no_second),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
