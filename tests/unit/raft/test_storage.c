/* A member's directory can be deleted while it runs, and another member started under the same name. The first member
 * must then leave the files of the second alone. */
#include "raft/storage/snapshot.h"
#include "raft/storage/storage.h"
#include "raft/util/work.h"
#include "tests/unit/lib/logged.h"

static char moved[sizeof dir + 8];

static void replace_directory(void)
{
    snprintf(moved, sizeof moved, "%s.moved", dir);
    assert_int_equal(rename(dir, moved), 0);
    assert_int_equal(mkdir(dir, 0700), 0);
}

/* Puts the first directory back, and the second inside it, so that tear_down removes both. */
static void restore_directory(void)
{
    char inside[sizeof moved + 8];

    snprintf(inside, sizeof inside, "%s/second", moved);
    assert_int_equal(rename(dir, inside), 0);
    assert_int_equal(rename(moved, dir), 0);
}

static void on_put(struct raft_io_snapshot_put *request, int status)
{
    *(int *)request->data = status;
}

/* Stores a snapshot, and returns libraft's status. */
static int put_snapshot(struct storage *storage, uv_loop_t *loop)
{
    struct raft_snapshot snapshot = {.index = 5, .term = 1, .configuration_index = 1};
    int status = -1;
    struct raft_io_snapshot_put request = {.data = &status};

    raft_configuration_init(&snapshot.configuration);
    assert_int_equal(raft_configuration_add(&snapshot.configuration, 1, "127.0.0.1:1", RAFT_VOTER), 0);
    storage_put(storage, 100, &request, &snapshot, on_put);
    uv_run(loop, UV_RUN_DEFAULT);
    raft_configuration_close(&snapshot.configuration);
    return status;
}

static void test_no_snapshot_goes_into_a_replaced_directory(void **state)
{
    struct raft_snapshot *snapshot;
    struct raft_entry *entries;
    struct storage *storage;
    struct raft_io io = {0};
    struct err e;
    uv_loop_t loop;
    raft_index first;
    raft_term term;
    raft_id vote;
    size_t n;
    bool has_snapshot;

    (void)state;
    assert_int_equal(work_loop_init(&loop, &e), DUST_OK);
    assert_int_equal(storage_init(&storage, &io, &loop, dir, &e), DUST_OK);
    assert_int_equal(storage_load(storage, &term, &vote, &snapshot, &first, &entries, &n, &e), DUST_OK);

    replace_directory();
    assert_int_equal(put_snapshot(storage, &loop), RAFT_IOERR);
    assert_non_null(strstr(io.errmsg, "moved or replaced"));
    assert_int_equal(snapshot_exists(dir, &has_snapshot, &e), DUST_OK);
    assert_false(has_snapshot);

    restore_directory();
    assert_int_equal(put_snapshot(storage, &loop), 0);
    assert_int_equal(snapshot_exists(dir, &has_snapshot, &e), DUST_OK);
    assert_true(has_snapshot);

    storage_deinit(storage);
    work_loop_close(&loop);
}

static void test_no_log_file_is_removed_from_a_replaced_directory(void **state)
{
    char path[128];
    struct err e;
    unsigned before;

    (void)state;
    open_log(0, 0);
    append(1, 1, 60, 1000000);
    before = files();
    log_release(l, 59);

    replace_directory();
    for (unsigned number = 1; number <= before; number++) {
        path_of(path, number);
        assert_int_equal(close(creat(path, 0600)), 0);
    }
    assert_int_equal(log_tend(l, &e), DUST_IO);
    assert_int_equal(files(), before);

    restore_directory();
    assert_int_equal(log_tend(l, &e), DUST_OK);
    assert_true(files() < before);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_no_snapshot_goes_into_a_replaced_directory),
        TEST(test_no_log_file_is_removed_from_a_replaced_directory),
    };

    return sodium_init() < 0 || sem_init(&woken, 0, 0) != 0 ? 1 : cmocka_run_group_tests(tests, NULL, NULL);
}
