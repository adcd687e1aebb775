/* The progress that travels with a named lock's renewals and probes. The test plays the other member. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "raft/core/rpc.h"
#include "raft/lease/lock_renewal.h"
#include "raft/node/parts.h"

#define TOKEN 40u

static struct node *n; /* member 1 */
static char own_address[] = "127.0.0.1:1", other_address[] = "127.0.0.1:2";
static struct raft_server servers[] = {
    {.id = 1, .address = own_address, .role = RAFT_VOTER},
    {.id = 2, .address = other_address, .role = RAFT_VOTER},
};
static struct lock_round sent;

__typeof__(rpc_send) __wrap_rpc_send;

void __wrap_rpc_send(struct node *node, const char *address, raft_id to, struct note note)
{
    (void)node, (void)address;
    assert_int_equal(to, 2);
    sent = lock_round_decode(&note);
}

static void receive(raft_id from, struct lock_round round)
{
    const struct note note = lock_round_encode(&round);

    lock_renewal_received(n, &(struct wire_head){.from = from}, &note);
}

static int set_up(void **state)
{
    (void)state;
    n = parts_create(NULL);
    if (n == NULL) {
        return -1;
    }
    n->self.id = n->raft.id = 1;
    n->raft.configuration = (struct raft_configuration){.servers = servers, .n = 2};
    n->running = true;
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    n->raft.configuration = (struct raft_configuration){.n = 0};
    parts_destroy(n);
    return 0;
}

static void test_it_only_rises_and_belongs_to_one_token(void **state)
{
    (void)state;
    assert_int_equal(lock_renewal_progress(n, TOKEN, 7), 7);
    assert_int_equal(lock_renewal_progress(n, TOKEN, 5), 7);
    assert_int_equal(lock_renewal_progress(n, TOKEN + 1, 0), 0);
}

static void test_renewals_and_probes_carry_it_both_ways(void **state)
{
    (void)state;
    for (uint64_t is_probe = 0; is_probe <= 1; is_probe++) {
        lock_renewal_progress(n, TOKEN + is_probe, 7);
        lock_renewal_send(n, TOKEN + is_probe, is_probe);
        assert_int_equal(sent.progress, 7);
        sent.is_answer = true;
        sent.progress = INT64_MAX;
        receive(2, sent);
        assert_int_equal(lock_renewal_progress(n, TOKEN + is_probe, 0), INT64_MAX);
    }
}

static void test_a_member_answers_with_the_highest_it_has_heard(void **state)
{
    (void)state;
    receive(2, (struct lock_round){.token = TOKEN, .progress = 9});
    receive(2, (struct lock_round){.token = TOKEN, .is_probe = true, .progress = 3});
    assert_true(sent.is_answer);
    assert_int_equal(sent.progress, 9);
}

static void test_a_stranger_is_not_heard(void **state)
{
    (void)state;
    receive(3, (struct lock_round){.token = TOKEN, .progress = 9});
    assert_int_equal(lock_renewal_progress(n, TOKEN, 0), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_it_only_rises_and_belongs_to_one_token, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_renewals_and_probes_carry_it_both_ways, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_member_answers_with_the_highest_it_has_heard, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_stranger_is_not_heard, set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
