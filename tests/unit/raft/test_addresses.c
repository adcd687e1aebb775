/* Where a member is: what it has said itself, until the configuration has overtaken that. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "raft/core/state.h"

static void test_a_member_moves_away_and_back(void **state)
{
    static struct node n;
    char first[] = "127.0.0.1:1", second[] = "127.0.0.1:2";
    struct raft_server server = {.id = 2, .address = first, .role = RAFT_VOTER};

    (void)state;
    n.addresses = addresses_new();
    n.raft.configuration = (struct raft_configuration){.servers = &server, .n = 1};
    assert_true(addresses_heard(&n, &server, second));
    addresses_forget_replaced(&n);
    assert_string_equal(node_address(&n, &server), second);

    server.address = second;
    addresses_forget_replaced(&n);
    server.address = first; /* only the leader has heard it there */
    assert_string_equal(node_address(&n, &server), first);
    free(n.addresses);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_a_member_moves_away_and_back)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
