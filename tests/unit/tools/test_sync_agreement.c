/* Who may take the lock after a change of the flags or of a disk. */
#include "tests/unit/tools/sync_machine.h"
#include "tools/dust/run/files/store.h"

#define HOLDER (&machines[0])
#define BOTH_STANDBYS 6U
#define ALL 7U

/* A bit for each machine that may take the lock, after each has had time to act on the others' rows. */
static unsigned candidates(void)
{
    unsigned bits = 0;

    for (int i = 2 * N_MACHINES - 1; i >= 0; i--) {
        struct machine *m = &machines[i % N_MACHINES];

        sync_store_read_state(&m->sync);
        agreement_register(&m->sync, &m->agreement);
        if (agreement_judge(&m->sync, &m->agreement) == SYNC_WAIT_NONE) {
            bits |= 1U << (i % N_MACHINES);
        }
        assert_true(sync_ok(&m->sync));
    }
    return bits;
}

static void restart(unsigned which, const char *directory, const char *exclusion)
{
    for (int i = N_MACHINES - 1; i >= 0; i--) {
        if ((which >> i & 1) != 0) {
            machine_start(&machines[i], directory, exclusion);
        }
    }
}

static void begin(const char *directory, const char *exclusion)
{
    machine_shell(HOLDER, "mkdir up avatars; echo 1 > up/a; echo 2 > up/b; echo 3 > avatars/c");
    restart(ALL, directory, exclusion);
    assert_int_equal(candidates(), 1);
    machine_hold(HOLDER);
    machine_follow(&machines[1]);
    machine_follow(&machines[2]);
    assert_int_equal(candidates(), ALL);
}

static void different_files_at_the_first_start_need_a_choice(void **state)
{
    (void)state;
    machine_shell(&machines[0], "echo 1 > f");
    machine_shell(&machines[1], "echo 2 > f");
    restart(ALL, "data", NULL);
    assert_int_equal(candidates(), 0);
}

static void the_holder_prevails_when_the_flag_is_first_given(void **state)
{
    (void)state;
    machine_shell(&machines[0], "echo 1 > f");
    machine_shell(&machines[1], "echo 2 > f");
    restart(BOTH_STANDBYS, "data", NULL);
    sql_script(&machines[1].sync.store, "INSERT INTO dust_locks VALUES('app', 1)");
    agreement_register(&machines[1].sync, &machines[1].agreement);
    restart(1, "data", NULL);
    assert_int_equal(candidates(), 1);
}

static void the_holder_prevails_when_a_directory_is_widened(void **state)
{
    (void)state;
    begin("data/up", NULL);
    restart(ALL, "data", NULL);
    assert_int_equal(candidates(), 1);
}

static void the_standbys_wait_for_the_holder_when_an_exclusion_is_removed(void **state)
{
    (void)state;
    begin("data", "avatars");
    restart(BOTH_STANDBYS, "data", NULL);
    assert_int_equal(candidates(), 1);
    restart(1, "data", NULL);
    assert_int_equal(candidates(), 1);
}

static void any_member_may_add_an_exclusion_once_a_majority_has_it(void **state)
{
    (void)state;
    begin("data", NULL);
    restart(BOTH_STANDBYS, "data", "avatars");
    assert_int_equal(candidates(), ALL);
}

static void a_holder_with_a_forgotten_exclusion_does_not_block_the_others(void **state)
{
    (void)state;
    begin("data", "avatars");
    restart(1, "data", NULL);
    assert_int_equal(candidates(), BOTH_STANDBYS);
}

static void a_new_disk_does_not_prevail(void **state)
{
    (void)state;
    begin("data/up", NULL);
    machine_shell(HOLDER, "rm -r up/* avatars; echo default > settings");
    restart(ALL, "data", NULL);
    assert_int_equal(candidates(), 0);
}

static void edits_and_deletions_do_not_make_a_new_disk(void **state)
{
    (void)state;
    begin("data/up", NULL);
    machine_shell(HOLDER, "sed -i s/1/edited/ up/a up/b");
    restart(1, "data/up", NULL);
    assert_true(HOLDER->sync.directories[0].is_known);
    machine_shell(&machines[1], "rm up/a");
    restart(2, "data/up", NULL);
    assert_true(machines[1].sync.directories[0].is_known);
}

static void a_store_gets_its_tables_after_the_archiver_has_added_one(void **state)
{
    sqlite3 *store;

    (void)state;
    assert_int_equal(sqlite3_open("store", &store), SQLITE_OK);
    assert_int_equal(sqlite3_exec(store, "CREATE TABLE protection(kind)", NULL, NULL, NULL), SQLITE_OK);
    sqlite3_close(store);
    restart(ALL, "data", NULL);
    assert_int_equal(candidates(), ALL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        SYNC_TEST(different_files_at_the_first_start_need_a_choice),
        SYNC_TEST(the_holder_prevails_when_the_flag_is_first_given),
        SYNC_TEST(the_holder_prevails_when_a_directory_is_widened),
        SYNC_TEST(the_standbys_wait_for_the_holder_when_an_exclusion_is_removed),
        SYNC_TEST(any_member_may_add_an_exclusion_once_a_majority_has_it),
        SYNC_TEST(a_holder_with_a_forgotten_exclusion_does_not_block_the_others),
        SYNC_TEST(a_new_disk_does_not_prevail),
        SYNC_TEST(edits_and_deletions_do_not_make_a_new_disk),
        SYNC_TEST(a_store_gets_its_tables_after_the_archiver_has_added_one),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
