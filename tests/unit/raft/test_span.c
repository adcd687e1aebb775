/* span: one message says what several would have, or there is none. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "raft/replication/span.h"
#include "tests/unit/lib/raft_state.h"

#define TERM 7u
#define RING 8u
#define OFFSET 100u

static struct raft_entry ring[RING], room[SPAN_ENTRIES_MAX];
static struct raft leader;

/* Its log has the entries 101 to 106, around the end of the ring; each is as long as its index says. */
static int set_up(void **state)
{
    (void)state;
    leader = (struct raft){.state = RAFT_LEADER, .current_term = TERM};
    set_log(&leader, (struct raft_log){.entries = ring, .size = RING, .front = 5, .back = 3, .offset = OFFSET});
    for (unsigned i = 0; i < 6; i++) {
        ring[(5 + i) % RING] = (struct raft_entry){.term = TERM, .buf.len = OFFSET + 1 + i};
    }
    return 0;
}

/* As libraft sends the entry of this index. */
static struct raft_append_entries one(raft_index index)
{
    return (struct raft_append_entries){.term = TERM, .prev_log_index = index - 1, .prev_log_term = index == 102 ? TERM - 1 : TERM,
        .leader_commit = index - 1, .entries = &ring[(5 + index - OFFSET - 1) % RING], .n_entries = 1};
}

static struct span from_to(raft_index first, raft_index last)
{
    struct span s = {.bytes = 0};

    for (raft_index i = first; i <= last; i++) {
        struct raft_append_entries a = one(i);

        assert_true(span_add(&s, &a));
    }
    return s;
}

static void it_begins_as_the_first_message_and_ends_as_the_last(void **state)
{
    struct span s = from_to(102, 105);
    struct raft_append_entries a;

    (void)state;
    assert_true(span_message(&s, &leader, room, &a));
    assert_int_equal(a.term, TERM);
    assert_int_equal(a.prev_log_index, 101);
    assert_int_equal(a.prev_log_term, TERM - 1);
    assert_int_equal(a.leader_commit, 104);
    assert_int_equal(a.n_entries, 4);
    for (unsigned i = 0; i < a.n_entries; i++) {
        assert_int_equal(a.entries[i].buf.len, 102 + i);
    }
    assert_true(span_is_empty(&s));
    assert_false(span_message(&s, &leader, room, &a));
}

static void it_takes_only_what_follows_in_its_term(void **state)
{
    struct span s = from_to(102, 103);
    struct raft_append_entries gap = one(105), again = one(103), later = one(104);

    (void)state;
    later.term++;
    assert_false(span_add(&s, &gap));
    assert_false(span_add(&s, &again));
    assert_false(span_add(&s, &later));
    assert_int_equal(s.append.n_entries, 2);
    assert_int_equal(s.append.leader_commit, 102);
}

static void it_is_bounded(void **state)
{
    static struct raft_entry empty[SPAN_ENTRIES_MAX], large = {.buf.len = SPAN_BYTES_MAX};
    struct span s = from_to(102, 102);
    struct raft_append_entries a = one(103);

    (void)state;
    a.entries = &large;
    assert_false(span_add(&s, &a));
    a.entries = empty;
    a.n_entries = SPAN_ENTRIES_MAX;
    assert_false(span_add(&s, &a));
    a.n_entries--;
    assert_true(span_add(&s, &a));
}

static void assert_lost(void)
{
    struct span s = from_to(102, 104);
    struct raft_append_entries a;

    assert_false(span_message(&s, &leader, room, &a));
    assert_true(span_is_empty(&s));
}

static void a_leader_that_was_deposed_sends_nothing(void **state)
{
    (void)state;
    leader.state = RAFT_FOLLOWER;
    assert_lost();
    leader.state = RAFT_LEADER; /* again: other entries may have these indexes */
    leader.current_term += 2;
    assert_lost();
}

static void nor_one_that_has_cut_them_off(void **state)
{
    (void)state;
    libraft_log(&leader)->offset += 2;
    libraft_log(&leader)->front += 2;
    assert_lost();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(it_begins_as_the_first_message_and_ends_as_the_last, set_up),
        cmocka_unit_test_setup(it_takes_only_what_follows_in_its_term, set_up),
        cmocka_unit_test_setup(it_is_bounded, set_up),
        cmocka_unit_test_setup(a_leader_that_was_deposed_sends_nothing, set_up),
        cmocka_unit_test_setup(nor_one_that_has_cut_them_off, set_up),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
