/* The webhook: which size of request it tries, and how it cuts a transaction to that size. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "tests/unit/tools/fake_clock.h"
#include "tools/dust/archive/aws/http_client.h"
#include "tools/dust/changes/webhook/parts.h"
#include "tools/dust/changes/webhook/size_limit.h"

#define BEFORE_INDEX "{\"payload\":[{\"index\":"
#define BEFORE_EVENTS BEFORE_INDEX "12,\"events\":["
#define END "]}]}"
#define PART(index, fields, events) BEFORE_INDEX index ",\"transaction\":12," fields ",\"events\":[" events END
/* Its strings have everything that could be taken for the end of an event. */
#define ROW "{\"op\":\"INSERT\",\"table\":\"t\",\"new_row_id\":1,\"after\":{\"a\":\"},{\\\"},\",\"b\":\"\\\\\"}}"

static struct size_limit limit;
static struct batch batch;
static struct parts parts;

static int set_up(void **state)
{
    (void)state;
    fake_monotonic_ms = 1000;
    limit = (struct size_limit){.bytes = 0};
    parts = (struct parts){.n = 0};
    batch = (struct batch){.n = 1,
        .first = 12,
        .index_at = strlen(BEFORE_INDEX),
        .index_end = strlen(BEFORE_INDEX) + 2,
        .events_at = strlen(BEFORE_EVENTS)};
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    parts_clear(&parts);
    body_release(&batch.body);
    return 0;
}

static void fill(const char *event, unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        const char *before = i == 0 ? BEFORE_EVENTS : ",";

        assert_int_equal(body_append(&batch.body, before, strlen(before), NULL), DUST_OK);
        assert_int_equal(body_append(&batch.body, event, strlen(event), NULL), DUST_OK);
    }
    assert_int_equal(body_append(&batch.body, END, strlen(END), NULL), DUST_OK);
}

static bool never(const void *user)
{
    (void)user;
    return false;
}

static const char *cut(uint64_t bytes)
{
    static char text[4096];
    struct err e;

    assert_int_equal(
        parts_cut(&parts, &batch, &(struct batch_request){.limit = bytes, .is_cancelled = never}, &e), DUST_OK);
    assert_true(parts.body.size < sizeof text);
    assert_int_equal(body_read(&parts.body, 0, text, parts.body.size, &e), DUST_OK);
    text[parts.body.size] = '\0';
    return text;
}

static void test_only_the_last_part_has_the_index(void **state)
{
    (void)state;
    fill(ROW, 3);
    assert_string_equal(cut(1), PART("11.1", "\"part\":1,\"offset\":0,\"more\":true", ROW));
    assert_false(parts_advance(&parts));
    assert_string_equal(cut(1024),
        BEFORE_INDEX "11.2,\"transaction\":12,\"part\":2,\"offset\":1,\"more\":true,\"events\":[" ROW "]},"
                     "{\"index\":12,\"transaction\":12,\"part\":3,\"offset\":2,\"more\":false,\"events\":[" ROW END);
    assert_true(parts_advance(&parts));
}

/* So a receiver that drops the indexes it has had gets each row once if another member cuts elsewhere. */
static void test_parts_fit_and_their_indexes_count_the_events(void **state)
{
    (void)state;
    fill(ROW, 120);
    for (uint64_t bytes = SMALL_REQUEST; bytes < 4000; bytes += 97) {
        unsigned sent = 0;

        parts_clear(&parts);
        do {
            const char *text = cut(bytes);

            assert_true(strlen(text) <= bytes);
            for (const char *row; (row = strstr(text, ROW)) != NULL; text = row + 1) {
                const char *found;
                char index[32];

                snprintf(index, sizeof index, "\"index\":11.%03u,", ++sent);
                found = strstr(text, sent < 120 ? index : "\"index\":12,");
                assert_true(found != NULL && found < row);
            }
        } while (!parts_advance(&parts));
        assert_int_equal(sent, 120);
    }
}

static void test_whole_indexes_come_with_one_warning(void **state)
{
    (void)state;
    fill(ROW, 2);
    parts.has_whole_index = true;
    assert_non_null(strstr(cut(1), BEFORE_INDEX "12,"));
    assert_non_null(strstr(cut(1), "\"reason\":\"split\""));
    assert_false(parts_advance(&parts));
    assert_string_equal(cut(1), PART("12", "\"part\":2,\"offset\":1,\"more\":false", ROW));
}

static void test_a_row_that_is_too_large_keeps_its_table_and_rowid(void **state)
{
    (void)state;
    fill(ROW, 2);
    parts.omits_row = true;
    assert_non_null(
        strstr(cut(1024), "[{\"op\":\"UNKNOWN\",\"table\":\"t\",\"new_row_id\":1,\"reason\":\"row_too_large\""));
    assert_false(parts_advance(&parts));
    assert_non_null(strstr(cut(1024), "[" ROW END));
}

static void test_status_413_lowers_the_limit_for_some_minutes(void **state)
{
    (void)state;
    assert_int_equal(size_limit_note_failure(&limit, SMALL_REQUEST, 413, true), SIZE_NOT_THE_CAUSE);
    assert_int_equal(size_limit_note_failure(&limit, 50000, 413, true), SIZE_LOWERED);
    size_limit_note_success(&limit);
    fake_monotonic_ms += 60000;
    size_limit_expire(&limit);
    assert_in_range(size_limit_bytes(&limit), SMALL_REQUEST, 49999);
    fake_monotonic_ms += 3600000;
    size_limit_expire(&limit);
    assert_int_equal(size_limit_bytes(&limit), UINT64_MAX);
}

static void test_failures_that_are_not_about_size_change_nothing(void **state)
{
    static const uint32_t causes[] = {CAUSE_OTHER, 401, 404, 429, 503};

    (void)state;
    for (size_t i = 0; i < sizeof causes / sizeof *causes; i++) {
        assert_int_equal(size_limit_note_failure(&limit, 500000, causes[i], true), SIZE_KEPT);
    }
    assert_int_equal(size_limit_bytes(&limit), UINT64_MAX);
}

static void test_a_trial_is_given_up_if_a_small_request_fails_too(void **state)
{
    uint64_t size = 500000;

    (void)state;
    assert_int_equal(size_limit_note_failure(&limit, size, 500, true), SIZE_KEPT);
    while (size_limit_note_failure(&limit, size, 500, true) == SIZE_LOWERED) {
        assert_in_range(size_limit_bytes(&limit), SMALL_REQUEST, size - 1);
        size = size_limit_bytes(&limit);
    }
    assert_true(size < 10000);
    assert_int_equal(size_limit_bytes(&limit), UINT64_MAX);
}

/* Three receivers. `user` counts their requests. */
static uint32_t refuse_large(void *user, uint64_t size)
{
    ++*(unsigned *)user;
    return size > 100000 ? 500 : PROBE_ACCEPTED;
}

static uint32_t refuse_every_second(void *user, uint64_t size)
{
    (void)size;
    return ++*(unsigned *)user % 2 == 0 ? 500 : PROBE_ACCEPTED;
}

static uint32_t refuse_all(void *user, uint64_t size)
{
    (void)size;
    ++*(unsigned *)user;
    return 500;
}

static bool splits_after_failure(size_probe probe)
{
    unsigned requests = 0;

    size_limit_note_whole_failure(&limit, 500000, 500, probe, &requests);
    return size_limit_must_split(&limit, 500000);
}

static void test_only_a_size_that_is_shown_to_fail_is_split(void **state)
{
    (void)state;
    assert_false(splits_after_failure(refuse_large));
    assert_false(splits_after_failure(refuse_all));
    assert_false(splits_after_failure(refuse_every_second));
    assert_true(splits_after_failure(refuse_large));
    assert_false(size_limit_must_split(&limit, 499999));
}

static void test_a_transaction_that_fails_for_minutes_gets_one_trial(void **state)
{
    (void)state;
    assert_false(splits_after_failure(refuse_all));
    fake_monotonic_ms += 300000;
    assert_true(splits_after_failure(refuse_all));
    assert_int_equal(size_limit_note_failure(&limit, 2000, 500, true), SIZE_NOT_THE_CAUSE);
    assert_false(splits_after_failure(refuse_all));
    assert_false(splits_after_failure(refuse_all));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_only_the_last_part_has_the_index, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_parts_fit_and_their_indexes_count_the_events, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_whole_indexes_come_with_one_warning, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_row_that_is_too_large_keeps_its_table_and_rowid, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_status_413_lowers_the_limit_for_some_minutes, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_failures_that_are_not_about_size_change_nothing, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_trial_is_given_up_if_a_small_request_fails_too, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_only_a_size_that_is_shown_to_fail_is_split, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_transaction_that_fails_for_minutes_gets_one_trial, set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
