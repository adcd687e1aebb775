/* How much of the log is kept for archivers. All entries of the log have one size here. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "raft/core/state.h"
#include "raft/replication/archivers.h"
#include "vfs/format/entry_impl.h"

#define LAST 1000000u

static struct node node;
static raft_index offset;
static size_t entry_bytes;
static uint32_t chunks; /* of each transaction */
static time_t seconds;

const struct raft_entry *__wrap_inside_entry(const struct raft *r, raft_index index);
raft_index __wrap_inside_offset(const struct raft *r);
int __wrap_clock_gettime(clockid_t clock, struct timespec *out);

const struct raft_entry *__wrap_inside_entry(const struct raft *r, raft_index index)
{
    static uint8_t header[HEAD_SIZE];
    static struct raft_entry entry;

    (void)r;
    put32(header + OFF_PART, (uint32_t)((index - 1) % chunks));
    entry.buf = (struct raft_buffer){header, entry_bytes};
    return index > offset ? &entry : NULL;
}

raft_index __wrap_inside_offset(const struct raft *r)
{
    (void)r;
    return offset;
}

int __wrap_clock_gettime(clockid_t clock, struct timespec *out)
{
    (void)clock;
    *out = (struct timespec){.tv_sec = seconds};
    return 0;
}

static int set_up(void **state)
{
    (void)state;
    node.archivers = archivers_new();
    node.raft.last_applied = LAST;
    offset = 10;
    entry_bytes = 256;
    chunks = 1;
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    free(node.archivers);
    return 0;
}

static bool note(const char *url, enum archiver_state state, uint64_t behind, bool is_moving)
{
    struct archiver_report r = {.state = state, .needs_after = LAST - behind, .is_moving = is_moving};

    snprintf(r.url, sizeof r.url, "%s", url);
    return archivers_note(&node, &r);
}

static uint64_t kept(void)
{
    uint64_t first = archivers_first_kept(&node, 0);

    return first != 0 ? LAST + 1 - first : 0;
}

static void test_a_failing_target_gets_less_and_costs_no_other(void **state)
{
    (void)state;
    note("a", ARCHIVER_FAILING, 60000, false);
    assert_int_equal(kept(), 60000);
    assert_int_equal(archivers_first_kept(&node, (uint64_t)200 << 20), 0);
    assert_true(archivers_need(&node, LAST - 59999, LAST));
    note("a", ARCHIVER_FAILING, 70000, false);
    assert_int_equal(kept(), 0);
    note("b", ARCHIVER_UPLOADING, 180000, true);
    assert_int_equal(kept(), 180000);
    note("b", ARCHIVER_UPLOADING, 5, true);
    assert_int_equal(kept(), 5);
    note("b", ARCHIVER_UPLOADING, 200000, true);
    assert_int_equal(kept(), 0);
}

static void test_one_large_transaction_is_kept_but_not_many(void **state)
{
    (void)state;
    entry_bytes = ENTRY_PART_MAX;
    chunks = 10000;
    note("a", ARCHIVER_UPLOADING, 10000, true);
    assert_int_equal(kept(), 10000);
    note("a", ARCHIVER_UPLOADING, 10000, false);
    assert_int_equal(kept(), 0);
    chunks = 100;
    note("a", ARCHIVER_UPLOADING, 10000, true);
    assert_int_equal(kept(), 0);
}

static void test_an_archiver_that_does_not_know_its_place_keeps_what_is_there(void **state)
{
    (void)state;
    offset = LAST - 300;
    note("a", ARCHIVER_STARTING, LAST, false);
    assert_int_equal(kept(), 300);
    note("a", ARCHIVER_FAILING, 301, false); /* what it needs is gone */
    assert_int_equal(kept(), 0);
    note("a", ARCHIVER_REFUSED, LAST, false);
    assert_int_equal(kept(), 0);
}

static void test_archivers_that_are_gone(void **state)
{
    static struct archiver_report list[ARCHIVERS_MAX];
    char url[2] = "a";

    (void)state;
    for (; url[0] < 'a' + ARCHIVERS_MAX; url[0]++) {
        assert_true(note(url, ARCHIVER_UPLOADING, 7, true));
    }
    assert_false(note(url, ARCHIVER_UPLOADING, 7, true));
    note("a", ARCHIVER_CLOSED, 9, true);
    assert_int_equal(archivers_list(&node, list), ARCHIVERS_MAX - 1);
    assert_int_equal(kept(), 9);
    seconds += 60;
    assert_int_equal(kept(), 0);
    archivers_list(&node, list);
    assert_int_equal(list[0].state, ARCHIVER_STOPPED);
    assert_int_equal(list[0].lag_ms, 60000);
    assert_true(note(url, ARCHIVER_UPLOADING, 7, true));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_failing_target_gets_less_and_costs_no_other, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_one_large_transaction_is_kept_but_not_many, set_up, tear_down),
        cmocka_unit_test_setup_teardown(
            test_an_archiver_that_does_not_know_its_place_keeps_what_is_there, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_archivers_that_are_gone, set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
