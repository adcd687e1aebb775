/* What a cut reads, leaves out and skips. */
#include <fcntl.h>
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

#include "tests/unit/tools/sync_machine.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/skipped.h"

#define HOLDER (&machines[0])
#define STANDBY (&machines[1])
#define BIG_BYTES 3000000
#define MAKE_BIG "head -c 3000000 /dev/urandom >"

static void begin(const char *script, uint64_t max_bytes)
{
    machine_shell(HOLDER, script);
    machine_start(HOLDER, "data", NULL);
    machine_start(STANDBY, "data", NULL);
    HOLDER->settings.max_bytes = max_bytes;
    machine_hold(HOLDER);
}

static uint64_t change(const char *script)
{
    machine_shell(HOLDER, script);
    return machine_cut(HOLDER);
}

static void finish_passes(void)
{
    while (large_files_step(&HOLDER->sync, &HOLDER->cut.capture.large, &HOLDER->cut.capture.watcher, true)) {
        machine_cut(HOLDER);
    }
}

static void note(enum flush_kind kind, const char *path)
{
    struct flush_request r;
    struct stat st;

    assert_int_equal(stat(path, &st), 0);
    flush_request_init(&r, kind, &st);
    file_uses_note(&HOLDER->cut.capture.uses, &r);
}

/* ---- the horizon ---- */

/* A commit comes between the two scripts, while rounds are slow. */
static void cut_between(const char *before, const char *after)
{
    struct cut *c = &HOLDER->cut;
    uint64_t needed;

    machine_shell(HOLDER, before);
    watcher_drain(&HOLDER->sync, &c->capture.watcher);
    needed = c->capture.watcher.n_events;
    machine_shell(HOLDER, after);
    c->is_slow_until_ms = UINT64_MAX;
    assert_true(cut_read(&HOLDER->sync, c, false, needed) && cut_publish(&HOLDER->sync, c, false));
}

static void a_commit_leaves_later_files_to_the_next_cut(void **state)
{
    (void)state;
    begin("echo old > ref", UINT64_MAX);
    cut_between("echo 1 > a", "echo 2 > b; mkdir d; echo 3 > d/c; echo newer > lock; mv lock ref");
    assert_int_equal(machine_stored_size(HOLDER, "a"), 2);
    assert_int_equal(machine_stored_size(HOLDER, "b"), -1);
    assert_int_equal(machine_stored_size(HOLDER, "ref"), 4);
    machine_cut(HOLDER);
    assert_true(machines_are_equal(HOLDER, STANDBY));
}

static void a_file_that_is_read_late_brings_what_came_before(void **state)
{
    (void)state;
    begin("echo old > moved", UINT64_MAX);
    cut_between("echo 1 > list; touch moved", "echo 2 > b; echo b >> list; mv moved there; echo 3 > c");
    assert_int_equal(machine_stored_size(HOLDER, "list"), 4);
    assert_int_equal(machine_stored_size(HOLDER, "b"), 2);
    assert_int_equal(machine_stored_size(HOLDER, "there"), 4);
    assert_int_equal(machine_stored_size(HOLDER, "c"), -1);
}

static void a_busy_file_is_not_ahead_in_the_first_rounds(void **state)
{
    struct cut *c = &HOLDER->cut;
    char key[KEY_SIZE];

    (void)state;
    begin("echo 1 > list", UINT64_MAX);
    snprintf(key, sizeof key, "%s/list", HOLDER->sync.directories[0].key);
    c->busy[0].hash = names_hash(key);
    c->busy[0].until_ms = UINT64_MAX;
    c->is_awaited = true;
    cut_between("echo 2 >> list", "echo 2 > b; echo b >> list");
    assert_int_equal(machine_stored_size(HOLDER, "b"), 2);
}

static void a_directory_that_is_made_again_is_read_whole(void **state)
{
    (void)state;
    begin("mkdir d; echo 1 > d/index; echo 1 > d/part1", UINT64_MAX);
    cut_between("rm d/index", "rm -r d; mkdir d; echo 2 > d/part2; echo 22 > d/index");
    assert_true(machines_are_equal(HOLDER, STANDBY));
}

static void a_file_that_is_closed_again_and_again_arrives_once(void **state)
{
    (void)state;
    begin("true", UINT64_MAX);
    change("for i in 1 2 3; do echo $i > busy; done; echo 1 > upload");
    assert_int_equal(HOLDER->cut.capture.watcher.n_arrivals, 2);
}

/* ---- files over --files-max ---- */

static void the_first_version_has_large_files(void **state)
{
    (void)state;
    begin(MAKE_BIG "big", 1000);
    assert_int_equal(machine_stored_size(HOLDER, "big"), BIG_BYTES);
}

static void a_new_large_file_waits_while_nothing_is_taken_away(void **state)
{
    (void)state;
    begin("echo line > log; head -c 300000 /dev/urandom > longer; : > empty", 1000000);
    change(MAKE_BIG "big; echo new > small; echo line >> log; seq 90000 >> longer; chmod 600 log; rm empty");
    assert_int_equal(machine_stored_size(HOLDER, "big"), -1);
    assert_int_equal(machine_stored_size(HOLDER, "small"), 4);
    finish_passes();
    assert_true(machines_are_equal(HOLDER, STANDBY));
}

static void a_cut_that_takes_content_away_omits_nothing(void **state)
{
    static const char *const losses[] = {
        "rm a", "echo ba > b", "echo different > c", ": > d", "mv e e2", "rm -r f", "ln -sf other g"};

    (void)state;
    begin("for n in a b c d e; do echo ab > $n; done; mkdir f; echo ab > f/x; ln -s a g", 1000);
    for (size_t i = 0; i < sizeof losses / sizeof losses[0]; i++) {
        change("head -c 5000 /dev/urandom > pack$(ls | wc -l).$$");
        assert_non_null(HOLDER->cut.capture.large.first);
        change(losses[i]);
        assert_true(machines_are_equal(HOLDER, STANDBY));
    }
}

static void a_stored_or_flushed_file_is_waited_for_at_any_size(void **state)
{
    (void)state;
    begin("echo 1 > grows", 1000);
    change("seq 9000 >> grows");
    assert_true(machines_are_equal(HOLDER, STANDBY));
    machine_shell(HOLDER, MAKE_BIG "../outside");
    note(FLUSH_FILE, "0/outside");
    change("mv ../outside flushed");
    assert_int_equal(machine_stored_size(HOLDER, "flushed"), BIG_BYTES);
}

/* ---- writes in place ---- */

static void a_write_into_a_growing_file_is_stored(void **state)
{
    int fd;

    (void)state;
    begin(MAKE_BIG "index", UINT32_MAX);
    fd = open("0/data/index", O_WRONLY | O_CLOEXEC);
    for (off_t i = 1; i <= 3; i++) {
        assert_true(pwrite(fd, "x", 1, i * 400000) == 1 && pwrite(fd, "x", 1, BIG_BYTES + i) == 1);
        machine_cut(HOLDER);
        assert_true(machines_are_equal(HOLDER, STANDBY));
    }
    close(fd);
}

static void a_change_of_status_or_name_reads_nothing(void **state)
{
    static const char *const changes[] = {"chmod 600 d/big", "touch -c -h -d 2001-01-01 d/big", "mv d/big big"};

    (void)state;
    begin("mkdir d;" MAKE_BIG "d/big", UINT32_MAX);
    for (size_t i = 0; i < sizeof changes / sizeof changes[0]; i++) {
        assert_true(change(changes[i]) < BIG_BYTES / 10);
        assert_true(machines_are_equal(HOLDER, STANDBY));
    }
    assert_true(machine_test(STANDBY, "test $(stat -c %a-%y big | cut -c-8) = 600-2001"));
}

static void holes_are_neither_read_nor_written(void **state)
{
    (void)state;
    begin("echo header > map; truncate -s 50000001 map", UINT32_MAX);
    machine_follow(STANDBY);
    assert_true(change("echo middle | dd of=map bs=1 seek=20000000 conv=notrunc status=none") < BIG_BYTES);
    assert_true(machines_are_equal(HOLDER, STANDBY));
    change("truncate -s 1000 map; truncate -s 60M map");
    assert_true(machines_are_equal(HOLDER, STANDBY));
    machine_shell(STANDBY, "test $(du -k map | cut -f1) -lt 3000");
}

static void a_write_before_a_rename_is_read_although_its_time_is_kept(void **state)
{
    (void)state;
    begin("echo old > f; touch -r f ../time", UINT32_MAX);
    change("echo new > f; touch -r ../time f; mv f g");
    assert_true(machines_are_equal(HOLDER, STANDBY));
}

static void an_unseen_edit_in_a_log_is_found_later_and_named(void **state)
{
    (void)state;
    begin(MAKE_BIG "log", UINT32_MAX);
    note(FLUSH_OPEN_APPEND, "0/data/log");
    change("echo line >> log");
    assert_true(change("echo line >> log") < BIG_BYTES / 2);
    change("printf edited | dd of=log bs=1 seek=1500000 conv=notrunc status=none; echo line >> log");
    finish_passes();
    assert_true(machines_are_equal(HOLDER, STANDBY));
    assert_int_equal(skipped_count(&HOLDER->sync, SKIP_UNSEEN), 1);
}

static void an_open_for_other_writes_ends_the_trust_in_a_log(void **state)
{
    (void)state;
    begin(MAKE_BIG "log", UINT32_MAX);
    note(FLUSH_OPEN_APPEND, "0/data/log");
    change("echo line >> log");
    note(FLUSH_OPEN_WRITE_ONLY, "0/data/log");
    change("printf edited | dd of=log bs=1 seek=1500000 conv=notrunc status=none; echo line >> log");
    assert_true(machines_are_equal(HOLDER, STANDBY));
}

static void a_flushed_mapping_is_stored_under_every_name(void **state)
{
    struct stat st;
    char *bytes;
    int fd;

    (void)state;
    begin("echo old > f; ln f twin", UINT32_MAX);
    fd = open("0/data/f", O_RDWR | O_CLOEXEC);
    bytes = mmap(NULL, 1, PROT_WRITE, MAP_SHARED, fd, 0);
    assert_true(bytes != MAP_FAILED);
    assert_int_equal(stat("0/data/f", &st), 0);
    bytes[0] = 'n';
    machine_shell(HOLDER, "mv f renamed");
    capture_mark_file(&HOLDER->sync, &HOLDER->cut.capture, "/elsewhere", st.st_dev, st.st_ino);
    machine_cut(HOLDER);
    assert_true(machines_are_equal(HOLDER, STANDBY));
    munmap(bytes, 1);
    close(fd);
}

/* ---- skipped paths ---- */

static void what_cannot_be_read_keeps_its_stored_entries(void **state)
{
    (void)state;
    begin("mkdir d; echo 1 > d/f; echo 1 > g", UINT32_MAX);
    change("echo 22 > d/f; echo 22 > g; chmod 0 d g; echo 333 > other; umask 777; : > placeholder");
    watcher_mark(&HOLDER->sync, &HOLDER->cut.capture.watcher, HOLDER->sync.directories[0].key, CHANGE_BELOW);
    machine_cut(HOLDER);
    assert_int_equal(machine_stored_size(HOLDER, "d/f"), 2);
    assert_int_equal(machine_stored_size(HOLDER, "g"), 2);
    assert_int_equal(machine_stored_size(HOLDER, "other"), 4);
    assert_int_equal(machine_stored_size(HOLDER, "placeholder"), 0);
    assert_int_equal(sql_run(&HOLDER->sync.store, "SELECT count(*) FROM skipped", ""), 2);
    machine_follow(STANDBY);

    change("chmod 700 d g placeholder");
    assert_true(machines_are_equal(HOLDER, STANDBY));
    assert_int_equal(sql_run(&HOLDER->sync.store, "SELECT count(*) FROM skipped", ""), 0);
}

static void a_directory_that_is_too_deep_is_skipped(void **state)
{
    (void)state;
    begin("mkdir -p $(printf 'd/%.0s' $(seq 110)); echo 1 > f", UINT32_MAX);
    assert_int_equal(machine_stored_size(HOLDER, "f"), 2);
    assert_int_equal(skipped_count(&HOLDER->sync, SKIP_UNREADABLE), 1);
    change("rm -r d");
    assert_int_equal(skipped_count(&HOLDER->sync, SKIP_UNREADABLE), 0);
}

static void a_standby_keeps_what_was_moved_out_of_reach(void **state)
{
    (void)state;
    begin("mkdir d; echo kept > d/f; echo 1 > g", UINT32_MAX);
    machine_follow(STANDBY);
    change("rm g");
    change("mv d closed; chmod 0 closed");
    machine_follow(STANDBY);
    assert_true(
        machine_test(STANDBY, "test ! -e d; test \"$(find ../.set-aside-dust -type f -exec cat {} +)\" = kept"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        SYNC_TEST(a_commit_leaves_later_files_to_the_next_cut),
        SYNC_TEST(a_file_that_is_read_late_brings_what_came_before),
        SYNC_TEST(a_busy_file_is_not_ahead_in_the_first_rounds),
        SYNC_TEST(a_directory_that_is_made_again_is_read_whole),
        SYNC_TEST(a_file_that_is_closed_again_and_again_arrives_once),
        SYNC_TEST(the_first_version_has_large_files),
        SYNC_TEST(a_new_large_file_waits_while_nothing_is_taken_away),
        SYNC_TEST(a_cut_that_takes_content_away_omits_nothing),
        SYNC_TEST(a_stored_or_flushed_file_is_waited_for_at_any_size),
        SYNC_TEST(a_write_into_a_growing_file_is_stored),
        SYNC_TEST(a_change_of_status_or_name_reads_nothing),
        SYNC_TEST(holes_are_neither_read_nor_written),
        SYNC_TEST(a_write_before_a_rename_is_read_although_its_time_is_kept),
        SYNC_TEST(an_unseen_edit_in_a_log_is_found_later_and_named),
        SYNC_TEST(an_open_for_other_writes_ends_the_trust_in_a_log),
        SYNC_TEST(a_flushed_mapping_is_stored_under_every_name),
        SYNC_TEST(what_cannot_be_read_keeps_its_stored_entries),
        SYNC_TEST(a_directory_that_is_too_deep_is_skipped),
        SYNC_TEST(a_standby_keeps_what_was_moved_out_of_reach),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
