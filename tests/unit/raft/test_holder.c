/* When a follower releases the write lease. The test plays the leader, and sets the clock. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "raft/core/group.h"
#include "raft/core/jobs.h"
#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "raft/lease/lease_member.h"
#include "raft/node/parts.h"
#include "raft/replication/submit_impl.h"
#include "tests/unit/lib/hosted.h"
#include "vfs/util/clock.h"

#define TERM 7u
#define GRANT 5u
#define LONG_US 100000u

static struct hosted_test hosted;
static struct node *n; /* member 2 */
static char address[] = "127.0.0.1:1";
static const struct vid first_id = {{7}};
static struct ticket writer;
static uint64_t now_us = 1000000;
static unsigned releases, notified;

int clock_gettime(clockid_t clock, struct timespec *t)
{
    if (clock != CLOCK_MONOTONIC) {
        return (int)syscall(SYS_clock_gettime, clock, t);
    }
    *t = (struct timespec){.tv_sec = (time_t)(now_us / 1000000), .tv_nsec = (long)(now_us % 1000000 * 1000)};
    return 0;
}

__typeof__(rpc_send) __wrap_rpc_send;
__typeof__(jobs_look_again) __wrap_jobs_look_again;

void __wrap_rpc_send(struct node *node, const char *to_address, raft_id to, struct note note)
{
    (void)node, (void)to_address, (void)to;
    releases += lease_request_decode(&note).released_grant == GRANT;
}

void __wrap_jobs_look_again(struct node *node)
{
    (void)node;
}

static void on_notify(void *ctx)
{
    (void)ctx;
    notified++;
}

static void on_told(struct ticket *k, int code)
{
    (void)k;
    assert_int_equal(code, DUST_OK);
}

static int set_up(void **state)
{
    const struct database_options options = {.timeout_ms = 1500, .turn_timeout_ms = 30000};

    (void)state;
    n = parts_create(NULL);
    if (n == NULL || hosted_open(&hosted, &first_id, &options) != 0) {
        return -1;
    }
    n->db = n->replicas->db = hosted.db;
    n->db->turn.notify = on_notify;
    n->self.id = n->raft.id = 2;
    n->raft.state = RAFT_FOLLOWER;
    n->raft.current_term = TERM;
    n->raft.follower_state.current_leader.id = 1;
    n->raft.follower_state.current_leader.address = address;
    n->running = n->leader_ready = true;
    ticket_init(&writer);
    writer.told = on_told;
    releases = 0;
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    turn_drop(&n->db->turn, &writer);
    parts_destroy(n);
    return hosted_close(&hosted);
}

static void grant(bool shared, struct vid start)
{
    struct lease_state state = {
        .term = TERM, .holder = 2, .grant = GRANT, .leader_ready = true, .shared = shared, .last_proposed = start};

    lease_member_update(n->replicas, &state);
}

static void ask(void)
{
    turn_ask(&n->db->turn, &writer, 0);
}

/* The writer makes a transaction, which is then in flight. */
static void submit(void)
{
    assert_true(turn_keep(&n->db->turn, &writer));
    n->replicas->submit->count++;
    turn_pass(&n->db->turn, &writer);
}

static void answer(void)
{
    n->replicas->submit->count = 0;
    turn_answered(&n->db->turn, false, now_us);
}

static bool holds_after(uint64_t us)
{
    lease_member_poll(n->replicas);
    now_us += us;
    lease_member_poll(n->replicas);
    return lease_member_holds(n->replicas);
}

static void test_a_shared_lease_leaves_right_behind_the_transaction(void **state)
{
    (void)state;
    ask();
    grant(true, first_id);
    assert_true(holds_after(LONG_US));
    notified = 0;
    submit();
    assert_int_equal(notified, 1);
    assert_false(holds_after(0));
    assert_false(n->db->turn.open);
    assert_int_equal(releases, 1);
}

static void test_a_sole_writer_keeps_the_lease_until_it_is_wanted(void **state)
{
    (void)state;
    ask();
    grant(false, first_id);
    notified = 0;
    submit();
    assert_int_equal(notified, 0);
    assert_true(holds_after(LONG_US));
    grant(true, first_id);
    assert_int_equal(releases, 1);
}

/* The leader may have passed the lease on by now. */
static void test_a_state_that_crosses_the_release_is_not_a_new_grant(void **state)
{
    (void)state;
    grant(true, first_id);
    assert_int_equal(releases, 1);
    ask();
    grant(true, first_id);
    assert_false(turn_held(&n->db->turn, &writer));
    assert_int_equal(releases, 2);
}

static void write_back_to_back(unsigned times, uint64_t pause_us)
{
    for (unsigned i = 0; i < times; i++) {
        answer();
        now_us += pause_us;
        ask();
        submit();
    }
}

static void test_a_busy_holder_keeps_the_lease_until_it_pauses(void **state)
{
    (void)state;
    grant(false, first_id);
    write_back_to_back(TURN_BUSY_SCORE, TURN_BUSY_US - 1);
    grant(true, first_id);
    answer();
    ask();
    assert_true(holds_after(0));
    notified = 0;
    submit();
    assert_int_equal(notified, 0);
    assert_true(holds_after(LONG_US));
    answer();
    assert_true(holds_after(TURN_BUSY_US));
    assert_false(holds_after(LONG_US));
}

static void test_a_busy_holder_does_not_wait_for_its_commits_if_the_lease_is_awaited(void **state)
{
    struct lease_state awaited = {
        .term = TERM, .holder = 2, .grant = GRANT, .leader_ready = true, .shared = true, .awaited = true};

    (void)state;
    grant(false, first_id);
    write_back_to_back(GROUP_FULL_MIN, 0);
    n->replicas->submit->count = GROUP_FULL_MIN;
    ask();
    lease_member_update(n->replicas, &awaited);
    assert_true(holds_after(LONG_US));
    notified = 0;
    submit();
    assert_int_equal(notified, 1);
    assert_false(holds_after(0));
}

static void test_a_holder_that_has_slowed_down_is_not_busy(void **state)
{
    (void)state;
    grant(false, first_id);
    write_back_to_back(100, 0);
    write_back_to_back(TURN_BUSY_SCORE, TURN_BUSY_US);
    grant(true, first_id);
    assert_int_equal(releases, 1);
}

static void test_many_writers_are_busy(void **state)
{
    (void)state;
    grant(false, first_id);
    n->replicas->submit->count = GROUP_FULL_MIN;
    grant(true, first_id);
    assert_true(holds_after(LONG_US));
    answer();
    assert_false(holds_after(LONG_US));
}

static void test_a_writer_that_could_not_write_gets_time_to_retry(void **state)
{
    (void)state;
    ask();
    grant(true, first_id);
    turn_pass(&n->db->turn, &writer);
    assert_true(holds_after(TURN_BUSY_US));
    assert_false(holds_after(LONG_US));
}

static void test_a_lease_that_nobody_waits_for_leaves_before_its_start_version_arrives(void **state)
{
    (void)state;
    n->replicas->submit->count = 1;
    grant(true, (struct vid){{9}});
    assert_int_equal(releases, 0); /* the leader may not have that transaction yet */
    answer();
    lease_member_poll(n->replicas);
    assert_int_equal(releases, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_a_shared_lease_leaves_right_behind_the_transaction, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_sole_writer_keeps_the_lease_until_it_is_wanted, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_state_that_crosses_the_release_is_not_a_new_grant, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_busy_holder_keeps_the_lease_until_it_pauses, set_up, tear_down),
        cmocka_unit_test_setup_teardown(
            test_a_busy_holder_does_not_wait_for_its_commits_if_the_lease_is_awaited, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_holder_that_has_slowed_down_is_not_busy, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_many_writers_are_busy, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_writer_that_could_not_write_gets_time_to_retry, set_up, tear_down),
        cmocka_unit_test_setup_teardown(
            test_a_lease_that_nobody_waits_for_leaves_before_its_start_version_arrives, set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
