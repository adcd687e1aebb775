/* The flush time that a member reports while a write of its log is under way. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "raft/health/slow_disk.h"
#include "raft/node/parts.h"
#include "tests/unit/lib/raft_state.h"

static void a_write_counts_from_the_first_tick_that_finds_it(void **state)
{
    static struct database db;
    struct node *n = parts_create(NULL);

    (void)state;
    n->db = &db;
    n->raft.election_timeout = 1000;
    set_log(&n->raft, (struct raft_log){.offset = 1}); /* which is not stored yet */
    for (uint64_t ticks = 0; ticks < 3; ticks++) {
        slow_disk_tick(n);
        assert_int_equal(slow_disk_flush_us(n), ticks * TICK_MS * 1000);
    }
    n->db = NULL;
    parts_destroy(n);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_write_counts_from_the_first_tick_that_finds_it)};

    return cmocka_run_group_tests_name("slow_disk", tests, NULL, NULL);
}
