/* Chunks that are stored as deltas. */
#include <fcntl.h>
#include <unistd.h>

#include "tests/unit/tools/sync_machine.h"
#include "tools/dust/run/files/chunks.h"
#include "tools/dust/run/files/store.h"

#define HOLDER (&machines[0])
#define STANDBY (&machines[1])
#define PAGE 4096
#define FILE_BYTES (1 << 20)

static uint64_t seed;

static int64_t draw(int64_t limit)
{
    seed = seed * 6364136223846793005U + 1442695040888963407U;
    return (int64_t)(seed >> 33) % limit;
}

static int64_t ask(const char *query)
{
    int64_t answer = sql_run(&HOLDER->sync.store, query, "");

    assert_true(sync_ok(&HOLDER->sync));
    return answer;
}

static void write_random(int64_t offset, int64_t n)
{
    static uint8_t bytes[FILE_BYTES];
    int fd = open("0/data/index", O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

    for (int64_t i = 0; i < n; i++) {
        bytes[i] = (uint8_t)draw(256);
    }
    assert_int_equal(pwrite(fd, bytes, (size_t)n, offset), n);
    close(fd);
}

static void start(void)
{
    seed = 1;
    write_random(0, FILE_BYTES);
    for (int i = 0; i < N_MACHINES; i++) {
        machine_start(&machines[i], "data", NULL);
    }
    machine_hold(HOLDER);
}

static void collect_garbage(void)
{
    while (sync_store_collect_garbage(&HOLDER->sync, false)) {
    }
}

static int64_t stored_bytes(void)
{
    return ask("SELECT sum(length(bytes)) FROM chunk_data" NOT_RECURRING);
}

/* Returns the bytes that the store has gained. */
static int64_t store_write(int64_t offset, int64_t n)
{
    int64_t before = stored_bytes();

    write_random(offset, n);
    machine_cut(HOLDER);
    return stored_bytes() - before;
}

static void a_page_costs_about_twice_its_size_in_the_long_run(void **state)
{
    const int64_t n_writes = 300;
    int64_t cost = 0;

    (void)state;
    start();
    assert_in_range(store_write(PAGE, PAGE), PAGE - 16, PAGE + 16);
    for (int64_t i = 0; i < n_writes; i++) {
        cost += store_write(PAGE * draw(FILE_BYTES / PAGE), PAGE);
        collect_garbage();
        assert_in_range(stored_bytes(), FILE_BYTES, 2 * FILE_BYTES);
    }
    assert_in_range(cost / n_writes, PAGE, PAGE * 9 / 4);
    assert_true(machines_are_equal(HOLDER, STANDBY));
}

static void an_appended_line_costs_its_size(void **state)
{
    (void)state;
    start();
    store_write(FILE_BYTES, 9001);
    assert_in_range(store_write(FILE_BYTES + 9001, 100), 90, 110);
    assert_true(machines_are_equal(HOLDER, STANDBY));
}

static void the_longest_chain_can_be_read(void **state)
{
    (void)state;
    start();
    for (int i = 0; i < 70; i++) {
        store_write(i, 8);
        machine_follow(STANDBY);
    }
    assert_true(machines_are_equal(HOLDER, STANDBY));
}

static void random_edits_arrive_and_leave_nothing_behind(void **state)
{
    (void)state;
    start();
    for (int i = 0; i < 200; i++) {
        int64_t size = machine_stored_size(HOLDER, "index"), n = 1 + draw(1 << draw(17)), kind = draw(12);

        if (kind == 0) {
            assert_int_equal(truncate("0/data/index", draw(size + 1)), 0);
        } else if (kind == 1) {
            assert_int_equal(truncate("0/data/index", size + n), 0);
        } else if (kind == 2) {
            machine_shell(HOLDER, "cp index copy");
        } else if (kind == 3) {
            machine_shell(HOLDER, "! test -e copy || mv copy index");
        } else {
            write_random(kind < 7 ? size : draw(size + 1), n);
        }
        machine_cut(HOLDER);
        if (draw(2) == 0) {
            collect_garbage();
        }
        assert_true(machines_are_equal(HOLDER, STANDBY));
    }
    machine_shell(HOLDER, "rm -f index copy");
    machine_cut(HOLDER);
    collect_garbage();
    assert_int_equal(ask("SELECT count(*) FROM chunk" NOT_RECURRING) + stored_bytes(), 0);
}

static void a_delta_that_was_never_published_releases_its_base(void **state)
{
    (void)state;
    start();
    write_random(0, PAGE);
    assert_true(cut_read(&HOLDER->sync, &HOLDER->cut, false, UINT64_MAX) && sql_end(&HOLDER->sync.store));
    assert_int_equal(ask("SELECT max(refs) FROM chunk" NOT_RECURRING), 2);
    collect_garbage();
    assert_int_equal(ask("SELECT max(refs) FROM chunk" NOT_RECURRING), 1);

    /* The manifest still names that delta, which can be no base any more. */
    assert_int_equal(store_write(0, PAGE), BLOCK_BYTES);
    assert_true(machines_are_equal(HOLDER, STANDBY));
}

static void a_damaged_chain_is_refused(void **state)
{
    static const char *const damages[] = {"UPDATE chunk SET base = hash WHERE base NOTNULL" NOT_RECURRING,
        "UPDATE chunk SET base = 'short' WHERE base NOTNULL" NOT_RECURRING, "UPDATE chunk SET size = -1" NOT_RECURRING,
        "DELETE FROM chunk WHERE base ISNULL" NOT_RECURRING,
        "DELETE FROM chunk_data WHERE length(bytes) > 5000" NOT_RECURRING,
        "UPDATE chunk_data SET bytes = zeroblob(length(bytes))" NOT_RECURRING};
    struct sync *s = &HOLDER->sync;
    uint8_t hash[HASH_BYTES];
    int fd;

    (void)state;
    start();
    store_write(0, PAGE);
    fd = open("0/data/index", O_RDONLY | O_CLOEXEC);
    assert_int_equal(read(fd, s->block, BLOCK_BYTES), BLOCK_BYTES);
    close(fd);
    chunk_hash(hash, s->block, BLOCK_BYTES);
    for (size_t i = 0; i < sizeof damages / sizeof damages[0]; i++) {
        assert_true(chunks_read(s, hash, BLOCK_BYTES));
        sql_begin_write(&s->store);
        ask(damages[i]);
        assert_false(chunks_read(s, hash, BLOCK_BYTES));
        assert_int_equal(s->error.code, DUST_CORRUPT);
        sql_end(&s->store); /* it rolls back */
        s->error.code = DUST_OK;
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        SYNC_TEST(a_page_costs_about_twice_its_size_in_the_long_run),
        SYNC_TEST(an_appended_line_costs_its_size),
        SYNC_TEST(the_longest_chain_can_be_read),
        SYNC_TEST(random_edits_arrive_and_leave_nothing_behind),
        SYNC_TEST(a_delta_that_was_never_published_releases_its_base),
        SYNC_TEST(a_damaged_chain_is_refused),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
