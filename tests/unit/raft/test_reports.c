/* Which health lines a follower takes from a member that does not lead. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "raft/core/health_table.h"
#include "raft/health/reports.h"
#include "raft/node/parts.h"

#define SELF 1
#define SENDER 2
#define THIRD 3
#define TERM 5
#define CLOCK_OFFSET_MS 40

/* The follower knows no leader, as during an election. It has heard that both other members are sound. */
static int start(void **state)
{
    static struct raft_server servers[] = {{.id = SELF}, {.id = SENDER}, {.id = THIRD}};
    struct node *n = parts_create(NULL);

    n->running = true;
    n->self.id = SELF;
    n->raft.state = RAFT_FOLLOWER;
    n->raft.current_term = TERM;
    n->raft.configuration = (struct raft_configuration){.servers = servers, .n = 3};
    for (raft_id id = SENDER; id <= THIRD; id++) {
        health_table_put(n, &(struct health_line){.id = id, .condition = CONDITION_SOUND, .clock_ms = CLOCK_OFFSET_MS});
    }
    *state = n;
    return 0;
}

static int stop(void **state)
{
    parts_destroy(*state);
    return 0;
}

/* SENDER sends a line about the member `id`. Returns what the follower then knows of that member. */
static struct health_line receive(struct node *n, raft_term term, raft_id id, enum member_condition condition)
{
    struct health_line line = {.id = id, .condition = (uint8_t)condition, .clock_ms = 1800000000000};
    uint8_t room[HEALTH_LINE_SIZE];
    struct note note = health_encode(&line, 1, room);

    note.term = term;
    reports_received(n, &(struct wire_head){.from = SENDER}, &note);
    assert_true(health_table_last(n, id, &line));
    return line;
}

static void a_last_line_counts_without_a_leader(void **state)
{
    struct health_line known = receive(*state, TERM, SENDER, CONDITION_DISK_FULL);

    assert_int_equal(known.condition, CONDITION_DISK_FULL);
    assert_int_equal(known.clock_ms, CLOCK_OFFSET_MS);
}

static void a_last_line_counts_in_a_later_term(void **state)
{
    assert_int_equal(receive(*state, TERM - 1, SENDER, CONDITION_OFFLINE).condition, CONDITION_OFFLINE);
}

static void other_lines_are_left_to_the_leader(void **state)
{
    assert_int_equal(receive(*state, TERM, SENDER, CONDITION_CATCHING_UP).condition, CONDITION_SOUND);
    assert_int_equal(receive(*state, TERM, THIRD, CONDITION_DISK_FULL).condition, CONDITION_SOUND);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_last_line_counts_without_a_leader, start, stop),
        cmocka_unit_test_setup_teardown(a_last_line_counts_in_a_later_term, start, stop),
        cmocka_unit_test_setup_teardown(other_lines_are_left_to_the_leader, start, stop),
    };

    return cmocka_run_group_tests_name("reports", tests, NULL, NULL);
}
