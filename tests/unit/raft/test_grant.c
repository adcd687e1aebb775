/* Whom a new leader gives the turn, and for how long. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdlib.h>
#include <string.h>

#include "raft/core/group.h"
#include "raft/lease/lease_leader_impl.h"
#include "raft/node/parts.h"
#include "raft/replication/proposer_impl.h"
#include "tests/unit/lib/hosted.h"

#define TERM 7u

static struct hosted_test hosted;
static struct node *n; /* member 1 of three; the others are not there, and the test says what they would */
static struct replica *r;
static struct raft_progress progress[3];
static const struct vid first_id = {{7}};

static int set_up(void **state)
{
    const struct database_options options = {.timeout_ms = 1500, .turn_timeout_ms = 30000};
    static const struct keys keys = {.n = 1};
    const struct peers_options po = {.bind = "127.0.0.1:0", .address = "", .keys = &keys};
    static const char *const addresses[] = {"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"};

    (void)state;
    n = parts_create(NULL);
    if (n == NULL || hosted_open(&hosted, &first_id, &options) != 0) {
        return -1;
    }
    r = n->replicas;
    n->db = r->db = hosted.db;
    n->self.id = n->raft.id = 1;
    n->raft.address = (char *)addresses[0];
    uv_loop_init(&n->loop);
    if (peers_open(&n->peers, &n->loop, &po, NULL) != DUST_OK) {
        return -1;
    }
    for (unsigned i = 0; i < 3; i++) {
        if (raft_configuration_add(&n->raft.configuration, i + 1, addresses[i], RAFT_VOTER) != 0) {
            return -1;
        }
    }
    n->raft.state = RAFT_LEADER;
    n->raft.current_term = TERM;
    n->raft.election_timeout = 1000;
    n->raft.leader_state.progress = progress;
    n->guard.r = &n->raft;
    n->running = n->proposer->ready = true;
    r->sequence->tail = first_id;
    n->ready_ms = node_now(n);
    lease_leader_ready(r);
    return 0;
}

static void peers_closed(void *arg)
{
    (void)arg;
}

static int tear_down(void **state)
{
    (void)state;
    peers_close(n->peers, peers_closed, NULL);
    uv_run(&n->loop, UV_RUN_DEFAULT);
    raft_configuration_close(&n->raft.configuration);
    uv_loop_close(&n->loop);
    parts_destroy(n);
    return hosted_close(&hosted);
}

static void receive(raft_id from, const struct lease_request *request)
{
    struct lease_request own = *request;
    struct note note;

    own.release = release_own(); /* a member that reports none is refused */
    note = lease_request_encode(&own);
    lease_leader_received(r->node, &(struct wire_head){.from = from}, &note);
}

static void say(raft_id from, unsigned active, uint64_t last_held)
{
    struct lease_request wish = {
        .term = TERM, .waiting_writers = 1, .in_flight = active, .last_held_grant = last_held, .head = first_id};

    receive(from, &wish);
}

static void test_waits_until_all_have_said_what_they_have(void **state)
{
    (void)state;
    assert_int_equal(r->lease_holder, 0);
    say(3, 0, 0);
    assert_int_equal(r->lease_holder, 0);
    say(2, 0, 0);
    assert_int_equal(r->lease_holder, 3); /* which asked first */
}

/* What the other one has in flight is what that one's transaction stands on. */
static void test_begins_with_who_had_the_turn_last(void **state)
{
    (void)state;
    say(2, 1, 5);
    say(3, 1, 6);
    assert_int_equal(r->lease_holder, 3);
}

static void test_begins_with_who_had_the_turn_last_also_if_it_speaks_first(void **state)
{
    (void)state;
    say(2, 1, 6);
    say(3, 1, 5);
    assert_int_equal(r->lease_holder, 2);
}

static void test_who_has_nothing_in_flight_comes_later(void **state)
{
    (void)state;
    say(2, 0, 6);
    say(3, 1, 5);
    assert_int_equal(r->lease_holder, 3);
}

/* It has something of before in flight, which is proposed, and cannot apply anything: what it gives back, again and again, is
 * what it could not take. */
static void test_who_cannot_take_the_turn_keeps_nobody_waiting(void **state)
{
    struct lease_request back = {.term = TERM, .in_flight = 1, .head = {{9}}};

    (void)state;
    say(2, 1, 5);
    say(3, 0, 0);
    assert_int_equal(r->lease_holder, 2);
    back.released_grant = r->lease_leader->grant;
    for (int i = 0; i < 3 && r->lease_holder == 2; i++) {
        receive(2, &back);
        r->lease_leader->revoked_ms -= 600; /* so long later */
    }
    assert_int_equal(r->lease_holder, 3);
}

/* Member 2 has had the turn for so long, and has been idle for so long; member 3 wants it for so many writers. */
static bool is_recalled(uint64_t held_ms, uint64_t idle_ms, unsigned writers)
{
    struct lease_request wish = {.term = TERM, .waiting_writers = writers, .head = first_id};

    r->lease_leader->taken = true;
    r->lease_leader->revoked = false;
    r->lease_leader->granted_ms = node_now(n) - held_ms;
    r->sequence->taken_ms = node_now(n) - idle_ms;
    receive(3, &wish);
    assert_int_equal(r->lease_holder, 2);
    return r->lease_leader->revoked;
}

static void test_only_a_crowd_waits_for_a_longer_slice_of_a_busy_holder(void **state)
{
    (void)state;
    say(2, 0, 0);
    say(3, 0, 0);
    assert_false(is_recalled(SLICE_MS - 1, 0, 1));
    assert_true(is_recalled(SLICE_MS, 0, 1));
    assert_false(is_recalled(SLICE_CONTENDED_MS - 1, 0, GROUP_FULL_MIN));
    assert_true(is_recalled(SLICE_CONTENDED_MS, 0, GROUP_FULL_MIN));
    assert_true(is_recalled(SLICE_MS, SLICE_MS, GROUP_FULL_MIN));
}

/* Nobody has asked, so the leader has the lease. */
static void report_nothing(void)
{
    receive(2, &(struct lease_request){.term = TERM});
    receive(3, &(struct lease_request){.term = TERM});
    assert_int_equal(r->lease_holder, 1);
}

/* The holder writes one transaction, which is proposed and not committed, and releases the lease. */
static void write_and_release(raft_id holder)
{
    uint64_t grant = r->lease_leader->grant;

    assert_int_equal(r->lease_holder, holder);
    r->sequence->tail.b[1]++;
    receive(holder, &(struct lease_request){
        .term = TERM, .in_flight = 1, .last_held_grant = grant, .released_grant = grant, .head = r->sequence->tail});
}

static void test_an_idle_leader_grants_at_once(void **state)
{
    (void)state;
    report_nothing();
    say(2, 0, 0);
    assert_int_equal(r->lease_holder, 2);
    assert_false(r->lease_leader->shared);
}

static void test_a_wanted_lease_is_shared_and_moves_before_the_commit(void **state)
{
    (void)state;
    report_nothing();
    say(2, 0, 0);
    say(3, 0, 0);
    assert_true(r->lease_leader->shared);
    assert_false(r->lease_leader->revoked);
    write_and_release(2);
    assert_true(r->lease_leader->shared);
    write_and_release(3);
    assert_int_equal(r->lease_holder, 1);
    say(2, 0, 0); /* the leader has not even got its start version */
    assert_int_equal(r->lease_holder, 2);
    for (raft_id id = 1; id <= 3; id++) {
        assert_int_equal(applicant_of(r, id)->penalty_ms, 0);
    }
}

static void test_a_member_that_writes_alone_again_keeps_the_lease(void **state)
{
    (void)state;
    report_nothing();
    say(3, 0, 0);
    write_and_release(3);
    for (unsigned i = 0; i < SOLE_WRITER_GRANTS; i++) {
        say(2, 0, 0);
        assert_true(r->lease_leader->shared);
        write_and_release(2);
    }
    say(2, 0, 0);
    assert_false(r->lease_leader->shared);
}

static void test_a_member_that_failed_to_take_a_grant_waits_for_the_slice(void **state)
{
    (void)state;
    report_nothing();
    applicant_of(r, 2)->penalty_ms = node_now(n) + 1;
    say(2, 0, 0);
    assert_int_equal(r->lease_holder, 1);
    r->lease_leader->granted_ms -= SLICE_MS;
    lease_leader_poll(r);
    assert_int_equal(r->lease_holder, 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_waits_until_all_have_said_what_they_have, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_begins_with_who_had_the_turn_last, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_begins_with_who_had_the_turn_last_also_if_it_speaks_first, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_who_has_nothing_in_flight_comes_later, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_who_cannot_take_the_turn_keeps_nobody_waiting, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_only_a_crowd_waits_for_a_longer_slice_of_a_busy_holder, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_an_idle_leader_grants_at_once, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_wanted_lease_is_shared_and_moves_before_the_commit, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_member_that_writes_alone_again_keeps_the_lease, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_member_that_failed_to_take_a_grant_waits_for_the_slice, set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
