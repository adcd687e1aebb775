/* When a leader lets a follower commit by itself, and when the follower does. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "raft/core/rpc.h"
#include "raft/net/messages.h"
#include "raft/node/parts.h"
#include "raft/replication/early_commit.h"
#include "raft/replication/io.h"
#include "tests/unit/lib/raft_state.h"

#define TERM 3u
#define FIRST_OF_TERM 5u /* the entries before it are of the previous term */
#define LAST 10u

static struct node *n;
static char address[] = "127.0.0.1:1";
static struct raft_server servers[4];
static struct raft_entry entries[LAST + 1];
static unsigned notices;
static struct leader_stored last_notice;

__typeof__(rpc_send) __wrap_rpc_send;
__typeof__(io_deliver) __wrap_io_deliver;

void __wrap_rpc_send(struct node *node, const char *to_address, raft_id to, struct note note)
{
    (void)node, (void)to_address, (void)to;
    assert_int_equal(note.kind, RPC_LEADER_STORED);
    last_notice = leader_stored_decode(&note);
    notices++;
}

void __wrap_io_deliver(struct node *node, struct raft_message *m)
{
    assert_int_equal(m->append_entries.n_entries, 0);
    node->raft.commit_index = m->append_entries.leader_commit;
}

/* Member 1 leads three voters, and has stored more than is committed. */
static int set_up(void **state)
{
    (void)state;
    n = parts_create(NULL);
    assert_non_null(n);
    for (unsigned i = 0; i < LAST; i++) {
        entries[i] = (struct raft_entry){.term = i + 1 < FIRST_OF_TERM ? TERM - 1 : TERM, .type = RAFT_COMMAND};
    }
    for (unsigned i = 0; i < 4; i++) {
        servers[i] = (struct raft_server){i + 1, address, RAFT_VOTER};
    }
    n->raft = (struct raft){.id = 1,
        .address = address,
        .state = RAFT_LEADER,
        .current_term = TERM,
        .commit_index = FIRST_OF_TERM,
        .last_stored = LAST - 1,
        .configuration = {servers, 3}};
    set_log(&n->raft, (struct raft_log){.entries = entries, .size = LAST + 1, .back = LAST});
    n->self.id = 1;
    n->running = true;
    guard_init(&n->guard, &n->raft);
    notices = 0;
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    parts_destroy(n);
    return 0;
}

/* Is member 2 sent a notice after so many more slow round trips? */
static bool is_told(unsigned round_trips)
{
    unsigned before = notices;

    for (unsigned i = 0; i < round_trips; i++) {
        early_commit_round_trip(n, 2, DISTANT_MS);
    }
    early_commit_offer(n, 2);
    return notices != before;
}

static void test_the_leader_tells_what_is_on_its_disk_once(void **state)
{
    (void)state;
    assert_true(is_told(DISTANT_FIRST));
    assert_int_equal(last_notice.term, TERM);
    assert_int_equal(last_notice.index, LAST - 1);
    assert_false(is_told(0));
    n->raft.last_stored = LAST;
    assert_true(is_told(0));
}

static void test_only_a_distant_member_is_told(void **state)
{
    (void)state;
    assert_false(is_told(DISTANT_FIRST - 1));
    early_commit_round_trip(n, 2, DISTANT_MS - 1);
    assert_false(is_told(DISTANT_AGAIN - 1));
    assert_true(is_told(1));
}

static void test_the_two_have_to_be_a_majority(void **state)
{
    (void)state;
    n->raft.configuration.n = 4;
    assert_false(is_told(DISTANT_FIRST));
    servers[1].role = RAFT_STANDBY;
    assert_false(is_told(0));
    servers[1].role = RAFT_VOTER;
    servers[3].role = RAFT_STANDBY;
    n->raft.configuration_uncommitted_index = LAST;
    assert_false(is_told(0));
    n->raft.configuration_uncommitted_index = 0;
    n->raft.commit_index = FIRST_OF_TERM - 1;
    assert_false(is_told(0));
    n->raft.commit_index = FIRST_OF_TERM;
    assert_true(is_told(0));
}

static void test_reads_wait_for_what_was_told_in_this_term(void **state)
{
    (void)state;
    assert_int_equal(early_commit_bound(n), FIRST_OF_TERM);
    assert_true(is_told(DISTANT_FIRST));
    assert_int_equal(early_commit_bound(n), LAST - 1);
    n->raft.current_term++;
    assert_int_equal(early_commit_bound(n), FIRST_OF_TERM);
}

static void follow_member_2(raft_index stored)
{
    n->raft.state = RAFT_FOLLOWER;
    n->raft.follower_state.current_leader.id = 2;
    n->raft.follower_state.current_leader.address = address;
    n->raft.commit_index = 1;
    n->raft.last_stored = stored;
}

static raft_index commit_after_notice(raft_id from, raft_term term, raft_index index)
{
    struct note note = leader_stored_encode(&(struct leader_stored){term, index});

    early_commit_received(n, &(struct wire_head){.from = from}, &note);
    early_commit_poll(n);
    return n->raft.commit_index;
}

static raft_index commit_after_storing(raft_index stored)
{
    n->raft.last_stored = stored;
    early_commit_poll(n);
    return n->raft.commit_index;
}

static void test_a_follower_commits_entries_of_this_term_that_both_have_stored(void **state)
{
    (void)state;
    follow_member_2(FIRST_OF_TERM - 1);
    assert_int_equal(commit_after_notice(2, TERM, LAST - 1), 1);
    assert_int_equal(commit_after_storing(FIRST_OF_TERM), FIRST_OF_TERM);
    assert_int_equal(commit_after_storing(LAST), LAST - 1);
}

static void test_a_follower_ignores_other_terms_and_other_members(void **state)
{
    (void)state;
    follow_member_2(LAST);
    assert_int_equal(commit_after_notice(3, TERM, LAST), 1);
    assert_int_equal(commit_after_notice(2, TERM - 1, LAST), 1);
    assert_int_equal(commit_after_notice(2, TERM + 1, LAST), 1);
    follow_member_2(1);
    assert_int_equal(commit_after_notice(2, TERM, LAST), 1);
    n->raft.current_term++;
    entries[LAST - 1].term++;
    assert_int_equal(commit_after_storing(LAST), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_the_leader_tells_what_is_on_its_disk_once, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_only_a_distant_member_is_told, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_the_two_have_to_be_a_majority, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_reads_wait_for_what_was_told_in_this_term, set_up, tear_down),
        cmocka_unit_test_setup_teardown(
            test_a_follower_commits_entries_of_this_term_that_both_have_stored, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_follower_ignores_other_terms_and_other_members, set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
