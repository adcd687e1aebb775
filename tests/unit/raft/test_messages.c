/* Each field of a message is in the slot where released members expect it, in both directions. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "raft/net/fetch.h"
#include "raft/net/messages.h"

static const struct vid first_id = {{0xa1}}, second_id = {{0xa2}};
static const uint8_t bytes[32] = {1, 2, 3};

static void assert_same_bytes(struct note actual, struct note expected)
{
    const struct wire_head head = {0};
    uint8_t a[512], b[512];

    assert_int_equal(wire_note_size(&head, &actual), wire_note_size(&head, &expected));
    wire_note_put(&head, &actual, a);
    wire_note_put(&head, &expected, b);
    assert_memory_equal(a, b, wire_note_size(&head, &expected));
}

/* The message encodes to the expected note, and so does what is decoded from that note. */
#define ASSERT_FORMAT(name, message, expected)                                                                         \
    do {                                                                                                               \
        struct name decoded = name##_decode(&(expected));                                                              \
        assert_same_bytes(name##_encode(&(message)), expected);                                                        \
        assert_same_bytes(name##_encode(&decoded), expected);                                                          \
    } while (0)

static void test_transactions(void **state)
{
    struct submit_refusal refusal = {
        .term = 9, .id = first_id, .last_proposed = second_id, .leader_ready = true, .next_chunk = 4};
    struct note wire = {.kind = 2, .term = 9, .num = {1, 4}, .id = {first_id, second_id}};

    (void)state;
    assert_same_bytes(submit_encode(bytes, 8), (struct note){.kind = 1, .data = bytes, .data_len = 8});
    ASSERT_FORMAT(submit_refusal, refusal, wire);
}

static void test_lease_state(void **state)
{
    struct lease_state m = {.term = 9,
        .holder = 10,
        .grant = 11,
        .leader_ready = true,
        .commit_index = 13,
        .member_clock_ms = 14,
        .applied_index = 15,
        .leader_clock_ms = 16,
        .majority_age_ms = 17,
        .last_proposed = first_id,
        .applied_version = second_id,
        .roster = bytes,
        .roster_len = 3};
    struct note wire = {.kind = 3,
        .term = 9,
        .num = {10, 11, 40 | 1, 13, 14, 15, 16, 17}, /* members of 0.8.0 need the flags 8 and 32 */
        .id = {first_id, second_id},
        .data = bytes,
        .data_len = 3};

    (void)state;
    ASSERT_FORMAT(lease_state, m, wire);
    m.leader_ready = false;
    m.revoked = true;
    wire.num[2] = 40 | 2;
    ASSERT_FORMAT(lease_state, m, wire);
    m.disputed = true;
    wire.num[2] = 40 | 6;
    ASSERT_FORMAT(lease_state, m, wire);
    m.shared = true;
    wire.num[2] = 40 | 22;
    m.early_index = wire.req = 18;
    ASSERT_FORMAT(lease_state, m, wire);
    m.awaited = true;
    wire.num[2] = 40 | 86;
    ASSERT_FORMAT(lease_state, m, wire);
}

static void test_leader_stored(void **state)
{
    struct leader_stored m = {.term = 9, .index = 10};
    struct note wire = {.kind = 21, .term = 9, .num = {10}};

    (void)state;
    ASSERT_FORMAT(leader_stored, m, wire);
}

static void test_lease_request(void **state)
{
    struct lease_request m = {.term = 9,
        .waiting_writers = 10,
        .held_grant = 11,
        .in_flight = 12,
        .released_grant = 13,
        .member_clock_ms = 14,
        .leader_clock_ms = 15,
        .last_held_grant = 16,
        .head = first_id};
    struct note wire = {.kind = 4, .term = 9, .num = {10, 11, 12, 13, 14, 15, 16}, .id = {first_id}};

    (void)state;
    ASSERT_FORMAT(lease_request, m, wire);
    m.applied_index = wire.num[7] = 17;
    m.applied_version = wire.id[1] = second_id;
    ASSERT_FORMAT(lease_request, m, wire);
}

static void test_join(void **state)
{
    struct join_request request = {
        .request = 9, .incarnation = 10, .standby = true, .hops = 2, .address = "[::1]:1", .address_len = 7};
    struct join_reply reply = {
        .request = 9, .member_id = 10, .page_size = 512, .commit_index = 12, .cluster = bytes, .cluster_len = 16};
    struct note request_wire = {.kind = 5, .req = 9, .num = {10, 1, 2}, .text = "[::1]:1", .text_len = 7};
    struct note reply_wire = {.kind = 6, .req = 9, .num = {10, 512, 12}, .data = bytes, .data_len = 16};

    (void)state;
    ASSERT_FORMAT(join_request, request, request_wire);
    ASSERT_FORMAT(join_reply, reply, reply_wire);
    request.release = (struct release){.features = 3, .version = 2 << 10};
    request_wire.num[7] = 0x80000000003;
    ASSERT_FORMAT(join_request, request, request_wire);
}

static void test_a_relayed_join_keeps_unknown_fields(void **state)
{
    struct note wire = {.kind = 5, .req = 9, .num = {10, 0, 1, 77}};

    (void)state;
    assert_same_bytes(join_request_relay(&wire), (struct note){.kind = 5, .req = 9, .num = {10, 0, 2, 77}});
}

static void test_membership(void **state)
{
    struct change_request change = {.request = 9, .what = 3, .member_id = 11, .by_join = true};
    struct removal_notice removal = {.index = 10, .verdict = REMOVED_UNKNOWN, .term = 12};
    struct clone_notice clone = {.known_incarnation = 10};
    struct note change_wire = {.kind = 7, .req = 9, .num = {3, 11, 1}};
    struct note removal_wire = {.kind = 13, .num = {10, 2, 12}};
    struct note clone_wire = {.kind = 16, .num = {10}};

    (void)state;
    ASSERT_FORMAT(change_request, change, change_wire);
    ASSERT_FORMAT(removal_notice, removal, removal_wire);
    ASSERT_FORMAT(clone_notice, clone, clone_wire);
    assert_same_bytes(status_reply_encode(RPC_CHANGE_REPLY, 9, DUST_BUSY, "no"),
        (struct note){.kind = 8, .req = 9, .code = DUST_BUSY, .text = "no", .text_len = 2});
}

static void test_reads(void **state)
{
    struct read_index_request request = {.request = 9, .last_index = 10, .last_term = 11};
    struct read_index_reply reply = {.request = 9, .code = DUST_AGAIN, .index = 10};
    struct note request_wire = {.kind = 11, .req = 9, .num = {10, 11}};
    struct note reply_wire = {.kind = 12, .req = 9, .code = DUST_AGAIN, .num = {10}};
    struct note confirm_wire = {.kind = 14, .term = 9, .num = {10}};
    struct confirmation confirmation = confirmation_decode(&confirm_wire);

    (void)state;
    ASSERT_FORMAT(read_index_request, request, request_wire);
    ASSERT_FORMAT(read_index_reply, reply, reply_wire);
    assert_true(confirmation.term == 9 && confirmation.round == 10);
    assert_same_bytes(confirmation_encode(RPC_CONFIRM_LEADER, &confirmation), confirm_wire);
    confirm_wire.kind = 15;
    assert_same_bytes(confirmation_encode(RPC_LEADER_CONFIRMED, &confirmation), confirm_wire);
}

static void test_snapshot_transfer(void **state)
{
    struct fetch request = {.first = 10, .n = 11, .hashes = bytes, .n_hashes = 2};
    struct fetch_reply reply = {
        .first = 10, .n = 11, .index = 12, .n_pages = 13, .page_size = 512, .id = first_id, .next = bytes, .left = 4};
    struct note request_wire = {.kind = 9, .req = 9, .num = {10, 11}, .data = bytes, .data_len = 32};
    struct note reply_wire = {
        .kind = 10, .req = 9, .num = {10, 11, 12, 13, 512}, .id = {first_id}, .data = bytes, .data_len = 4};

    (void)state;
    assert_same_bytes(fetch_encode(9, &request), request_wire);
    assert_same_bytes(fetch_reply_encode(9, &reply, DUST_OK, NULL), reply_wire);
    assert_same_bytes(
        fetch_refusal_encode(&request_wire), (struct note){.kind = 10, .req = 9, .code = DUST_AGAIN, .num = {10}});
    assert_true(fetch_reply_answers(&reply_wire, 9, 10));
    assert_false(fetch_reply_answers(&reply_wire, 8, 10));
    assert_false(fetch_reply_answers(&reply_wire, 9, 11));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_transactions),
        cmocka_unit_test(test_lease_state),
        cmocka_unit_test(test_leader_stored),
        cmocka_unit_test(test_lease_request),
        cmocka_unit_test(test_join),
        cmocka_unit_test(test_a_relayed_join_keeps_unknown_fields),
        cmocka_unit_test(test_membership),
        cmocka_unit_test(test_reads),
        cmocka_unit_test(test_snapshot_transfer),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
