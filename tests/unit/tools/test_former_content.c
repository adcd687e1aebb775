/* What is kept of deleted and replaced content, and what goes first. */
#include "raft/identity/placement_lock.h"
#include "tests/unit/tools/sync_machine.h"
#include "tools/dust/common/former_content.h"
#include "tools/dust/run/files/former_files.h"
#include "tools/dust/run/files/store.h"
#include "tools/dust/run/former_expiry.h"
#include "vfs/paths/former_databases.h"

#define HOLDER (&machines[0])
#define STANDBY (&machines[1])
#define FIRST "0/app.db"
#define HOUR_S ((time_t)3600)
#define MIB ((int64_t)1 << 20)
#define AMPLE (MIB << 20)
#define KEPT(names) "test \"$(find ../.deleted-dust ! -type d -printf '%f\\n' | sort | xargs)\" = '" names "'"
#define IN_MINUTE "m=../.deleted-dust/$(date -u +%Y-%m-%dT%H-%MZ); mkdir -p $m; cd $m; "
#define AFTER "after() { until touch .now; test .now -nt $1; do :; done; rm .now; }; "

static void change(const char *before, const char *script)
{
    machine_shell(HOLDER, before);
    machine_start(HOLDER, "data", NULL);
    machine_start(STANDBY, "data", NULL);
    machine_hold(HOLDER);
    machine_follow(STANDBY);
    sql_script(&HOLDER->sync.store, "UPDATE dust_members SET state = 'down'"); /* so that both keep the files */
    machine_shell(HOLDER, script);
    machine_cut(HOLDER);
    assert_true(machines_are_equal(HOLDER, STANDBY));
}

static void write_listed(void)
{
    while (former_files_write(&HOLDER->sync, 0)) {
    }
    assert_true(sync_ok(&HOLDER->sync));
}

static void trim(time_t hours_later, int64_t room)
{
    former_expiry_trim(FIRST, "0", time(NULL) + hours_later * HOUR_S, room);
}

static void deleted_and_replaced_files_are_kept_but_no_edited_large_one(void **state)
{
    (void)state;
    change("mkdir d; echo 1 > d/a; chmod 640 d/a; echo 2 > b; ln -s b link; seq 300000 | tee cut > log; touch empty",
        "rm -r d link empty; echo new > b; truncate -s 300000 cut; echo more >> log");
    write_listed();
    for (const struct machine *m = HOLDER; m <= STANDBY; m++) {
        machine_shell(m, KEPT("a b cut empty link"));
        machine_shell(m, "cd ../.deleted-dust; seq 300000 | cmp - */data/cut; test $(cat */data/b) = 2;"
                         "test $(readlink */data/link) = b; test $(stat --printf %a . */data/d/a) = 700640");
    }
}

static void the_holder_copies_nothing_that_was_renamed_or_that_another_keeps(void **state)
{
    (void)state;
    change("echo 1 > a; echo 2 > b; echo 3 > c", "mv a b");
    sql_script(&HOLDER->sync.store, "UPDATE dust_members SET state = 'up'");
    HOLDER->sync.former.next_look_ms = 0;
    machine_shell(HOLDER, "rm c");
    machine_cut(HOLDER);
    write_listed();
    machine_shell(HOLDER, KEPT("b"));
}

static void the_holder_goes_on_after_a_restart(void **state)
{
    (void)state;
    change("seq 100000 > a", "rm a");
    assert_true(former_files_write(&HOLDER->sync, 0));
    machine_shell(HOLDER, KEPT(".partial-dust"));
    former_files_stop(&HOLDER->sync);
    machine_start(HOLDER, "data", NULL);
    write_listed();
    machine_shell(HOLDER, KEPT("a") "; seq 100000 | cmp - ../.deleted-dust/*/data/a");
}

static void replication_goes_on_if_nothing_can_be_kept(void **state)
{
    (void)state;
    machine_shell(STANDBY, "mkdir ../elsewhere; ln -s elsewhere ../.deleted-dust");
    change("echo 1 > a", "rm a");
    machine_shell(STANDBY, "rmdir ../elsewhere");
    sync_store_collect_garbage(&HOLDER->sync, false);
    write_listed();
    machine_shell(HOLDER, KEPT(""));
}

static void only_former_content_expires_and_not_in_a_pause(void **state)
{
    (void)state;
    machine_shell(HOLDER, "touch mine;" IN_MINUTE "truncate -s 99M a b c; touch -d 2001-01-01 a ../note;"
                          "ln -s ../../data link");
    trim(23, AMPLE);
    machine_shell(HOLDER, "touch ../app.db-dust/files-paused.out");
    trim(25, -AMPLE);
    machine_shell(HOLDER, KEPT("a b c link note") "; rm ../app.db-dust/files-paused.out");
    trim(25, AMPLE);
    machine_shell(HOLDER, "test $(ls ../.deleted-dust) = note; test -e mine");
}

static void backups_and_versions_go_before_uploads(void **state)
{
    (void)state;
    former_content_note_size(FIRST, 39 * MIB, 0);
    machine_shell(HOLDER, AFTER IN_MINUTE "truncate -s 15M up-1 up-2; touch -d 2001-01-01 up-1; for i in 1 2 3 4 5;"
                                          "do mkdir $i; truncate -s 20M $i/busy dump-$i; after dump-$i; done");
    trim(0, AMPLE);
    machine_shell(HOLDER, KEPT("busy busy dump-4 dump-5 up-1 up-2"));
    trim(0, -90 * MIB);
    machine_shell(HOLDER, KEPT("up-1"));
}

static void the_size_before_a_deletion_counts_for_a_day(void **state)
{
    (void)state;
    former_content_note_size(FIRST, 99 * MIB, 0);
    for (time_t hour = 0; hour <= 25; hour++) {
        assert_int_equal(former_content_largest_size(FIRST), 100 * MIB);
        former_content_note_size(FIRST, 0, hour * HOUR_S);
    }
    assert_int_equal(former_content_largest_size(FIRST), MIB);
}

static void complete_copies_of_databases_are_collected(void **state)
{
    const char *names[] = {"sub/a.db", "sub/a.db", "sub", "../../out"};
    int lock = former_databases_lock(FIRST, LOCK_SH);
    char path[DATA_PATH_SIZE];

    (void)state;
    machine_shell(HOLDER, "cd ../app.db-dust; mkdir databases; touch databases/7 databases/partial-1");
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        assert_int_equal(mknod(former_database_path(FIRST, names[i], i, path), S_IFREG | S_IRUSR, 0), 0);
    }
    former_expiry_collect(FIRST, time(NULL));
    placement_unlock(lock);
    machine_shell(HOLDER, "touch ../app.db-dust/files-paused.out");
    former_expiry_collect(FIRST, time(NULL));
    machine_shell(HOLDER, "test ! -e ../.deleted-dust; rm ../app.db-dust/files-paused.out");
    former_expiry_collect(FIRST, time(NULL));
    assert_int_equal(access(path, F_OK), 0);
    former_expiry_collect(FIRST, time(NULL) + 25 * HOUR_S);
    machine_shell(HOLDER, KEPT("a.db a.db sub") "; test $(ls ../app.db-dust/databases) = 7");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        SYNC_TEST(deleted_and_replaced_files_are_kept_but_no_edited_large_one),
        SYNC_TEST(the_holder_copies_nothing_that_was_renamed_or_that_another_keeps),
        SYNC_TEST(the_holder_goes_on_after_a_restart),
        SYNC_TEST(replication_goes_on_if_nothing_can_be_kept),
        SYNC_TEST(only_former_content_expires_and_not_in_a_pause),
        SYNC_TEST(backups_and_versions_go_before_uploads),
        SYNC_TEST(the_size_before_a_deletion_counts_for_a_day),
        SYNC_TEST(complete_copies_of_databases_are_collected),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
