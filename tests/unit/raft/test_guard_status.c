/* What a member says that a failing disk keeps from taking part, and who is sent a new configuration. The rest of the
 * guard's work is tested in sim/guard. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "raft/libraft/guard.h"

/* It begins anew without anybody's help (raft/node/restart.c), and must not ask for it. */
static void test_comes_back(void **state)
{
    struct raft r = {0};
    struct guard g;
    struct err e;

    (void)state;
    guard_init(&g, &r);
    assert_int_equal(guard_status(&g, &e), DUST_OK);
    guard_metadata_failed(&g);
    assert_true(guard_dead(&g));
    assert_int_equal(guard_status(&g, &e), DUST_IO);
    assert_non_null(strstr(e.text, "the term or the vote could not be stored"));
    assert_non_null(strstr(e.text, "resumes by itself"));
    assert_null(strstr(e.text, "start it"));
}

/* How many of three entries go to this member. The second one makes member 3 a standby. */
static unsigned n_sent(raft_id to, raft_index stored, raft_index committed)
{
    struct raft_server servers[] = {{1, NULL, RAFT_VOTER}, {2, NULL, RAFT_VOTER}, {3, NULL, RAFT_STANDBY}};
    struct raft_entry entries[] = {{.type = RAFT_COMMAND}, {.type = RAFT_CHANGE}, {.type = RAFT_COMMAND}};
    struct raft r = {.configuration = {servers, 3}, .last_stored = stored, .commit_index = committed};
    struct raft_message m = {.type = RAFT_IO_APPEND_ENTRIES, .server_id = to};
    struct guard_split split;
    struct guard g;

    m.append_entries = (struct raft_append_entries){.prev_log_index = 10, .entries = entries, .n_entries = 3};
    guard_init(&g, &r);
    guard_split_init(&split, &g, &m, 10, 1000);
    assert_true(guard_split_next(&split, &m.append_entries));
    return m.append_entries.n_entries;
}

static void test_a_member_hears_of_its_demotion_only_when_that_is_committed(void **state)
{
    (void)state;
    assert_int_equal(n_sent(2, 11, 11), 1);
    assert_int_equal(n_sent(2, 13, 11), 3);
    assert_int_equal(n_sent(3, 13, 11), 1);
    assert_int_equal(n_sent(3, 13, 12), 3);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_comes_back),
        cmocka_unit_test(test_a_member_hears_of_its_demotion_only_when_that_is_committed)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
