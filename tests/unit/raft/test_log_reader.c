/* Which entries of a log an archiver gets. The log is an array here. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "raft/core/state.h"
#include "raft/replication/applier_impl.h"
#include "raft/replication/fsm_impl.h"
#include "raft/replication/log_reader.h"
#include "vfs/format/entry_impl.h"

#define ENTRIES_MAX 32

static struct {
    struct node node;
    struct database db;
    struct fsm fsm;
    struct replica replica;
    struct applier applier;
    struct raft_entry entries[ENTRIES_MAX];
    uint8_t headers[ENTRIES_MAX][HEAD_SIZE];
    raft_index offset;
    uint8_t head;
    uint8_t records[LOG_RECORDS_MAX];
} world;

const struct raft_entry *__wrap_inside_entry(const struct raft *r, raft_index index);
raft_index __wrap_inside_offset(const struct raft *r);
void __wrap_store_agreed(struct store *s, struct head_info *out);

const struct raft_entry *__wrap_inside_entry(const struct raft *r, raft_index index)
{
    return index > world.offset && index <= r->last_applied ? &world.entries[index] : NULL;
}

raft_index __wrap_inside_offset(const struct raft *r)
{
    (void)r;
    return world.offset;
}

void __wrap_store_agreed(struct store *s, struct head_info *out)
{
    (void)s;
    *out = (struct head_info){.id = {{world.head}}};
}

static int empty_log(void **state)
{
    (void)state;
    memset(&world, 0, sizeof world);
    world.replica = (struct replica){.node = &world.node, .db = &world.db, .applier = &world.applier};
    world.node.fsm = &world.fsm;
    return 0;
}

/* Versions are named by a letter. */
static void add(char parent, char id, uint32_t chunk, bool is_last)
{
    raft_index index = ++world.node.raft.last_applied;
    uint8_t *header = world.headers[index];

    header[OFF_PARENT] = (uint8_t)parent;
    header[OFF_ID] = (uint8_t)id;
    header[OFF_FLAGS] = is_last ? FLAG_LAST : 0;
    put32(header + OFF_PART, chunk);
    world.entries[index] = (struct raft_entry){.type = RAFT_COMMAND, .buf = {header, HEAD_SIZE}};
}

static void add_barrier(void)
{
    world.entries[++world.node.raft.last_applied].type = RAFT_BARRIER;
}

static struct log_cursor after(uint64_t index, char head)
{
    return (struct log_cursor){.index = index, .head = {{(uint8_t)head}}};
}

/* `expected` has "index/transaction's index " for each record. */
static void check_read(struct log_cursor from, int result, const char *expected)
{
    char found[256] = "";
    struct log_record r;
    size_t len, at = 0;

    assert_int_equal(log_reader_read(&world.replica, from, world.records, &len), result);
    while (log_record_get(world.records, len, &at, &r)) {
        snprintf(found + strlen(found), sizeof found - strlen(found), "%u/%u ", (unsigned)r.index,
            (unsigned)r.transaction_index);
    }
    assert_string_equal(found, expected);
}

static void test_rejected_entries_are_left_out(void **state)
{
    (void)state;
    add('a', 'b', 0, true);
    add('a', 'x', 0, true); /* lost against b */
    add('x', 'y', 0, true);
    add_barrier();
    add('a', 'b', 0, true); /* sent again */
    add('b', 'c', 0, true);
    world.head = 'c';
    check_read(after(0, 'a'), DUST_OK, "1/1 6/6 ");
    check_read(after(4, 'b'), DUST_OK, "6/6 ");
    check_read(after(6, 'c'), DUST_OK, "");
}

static void test_only_complete_transactions_are_read(void **state)
{
    (void)state;
    add('a', 'x', 0, false); /* given up */
    add('a', 'x', 1, false);
    add('a', 'b', 0, false); /* begun again under a new leader */
    add_barrier();
    add('a', 'b', 0, false);
    add('a', 'b', 1, false);
    add('a', 'b', 1, false); /* sent twice */
    world.head = 'a';
    check_read(after(0, 'a'), DUST_OK, "");
    add('a', 'b', 2, true);
    add('b', 'c', 0, false); /* not complete yet */
    world.head = 'b';
    check_read(after(0, 'a'), DUST_OK, "5/8 6/8 8/8 ");
    check_read((struct log_cursor){6, {{'a'}}, 2, 8, false}, DUST_OK, "8/8 ");
}

static void test_a_compacted_log(void **state)
{
    (void)state;
    add('a', 'b', 0, true);
    add_barrier();
    add('a', 'x', 0, true); /* rejected, which only the compacted entry would show */
    add('b', 'c', 0, true);
    world.head = 'c';
    world.offset = 2;
    check_read(after(0, 'a'), DUST_NOTFOUND, "");
    check_read(after(1, 'b'), DUST_OK, "4/4 ");
    world.offset = 4;
    check_read(after(1, 'b'), DUST_NOTFOUND, "");
    check_read(after(1, 'c'), DUST_OK, "");
}

static void test_another_history_and_a_member_that_is_behind(void **state)
{
    (void)state;
    add('a', 'b', 0, true);
    add('b', 'c', 0, true);
    world.head = 'c';
    check_read(after(1, 'x'), DUST_STALE, "");
    check_read(after(2, 'x'), DUST_STALE, "");
    check_read(after(3, 'd'), DUST_VOID, "");
    world.applier.skip_until = 9; /* the database is ahead of the log, so nothing can be concluded */
    check_read(after(1, 'x'), DUST_OK, "");
    check_read(after(3, 'd'), DUST_OK, "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_rejected_entries_are_left_out, empty_log),
        cmocka_unit_test_setup(test_only_complete_transactions_are_read, empty_log),
        cmocka_unit_test_setup(test_a_compacted_log, empty_log),
        cmocka_unit_test_setup(test_another_history_and_a_member_that_is_behind, empty_log),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
