/* What a standby deletes, replaces, changes in place, sets aside and leaves. */
#include "tests/unit/tools/sync_machine.h"
#include "tools/dust/run/files/skipped.h"

#define HOLDER (&machines[0])
#define STANDBY (&machines[1])
#define SET_ASIDE "\"$(find ../.set-aside-dust -type f -exec cat {} + 2>/dev/null | sort | xargs)\""

static void begin(const char *script, const char *exclusion)
{
    machine_shell(HOLDER, script);
    machine_start(HOLDER, "data", exclusion);
    machine_start(STANDBY, "data", exclusion);
    machine_hold(HOLDER);
    machine_follow(STANDBY);
}

static void replicate(const char *script)
{
    machine_shell(HOLDER, script);
    machine_cut(HOLDER);
    machine_follow(STANDBY);
}

static void only_what_dust_has_written_is_destroyed(void **state)
{
    (void)state;
    begin("mkdir d; for n in a b c e d/f; do echo old > $n; done", NULL);
    machine_shell(STANDBY, "echo one > a; echo two > b; echo three > d/stray; echo four > new");
    replicate("rm a c; echo new > b; echo new > e; echo new > new; rm -r d");
    assert_true(machines_are_equal(HOLDER, STANDBY));
    machine_shell(STANDBY, "test " SET_ASIDE " = 'four one three two'");
}

static void a_write_into_the_first_block_or_a_new_mode_keeps_the_file(void **state)
{
    (void)state;
    begin("head -c 2000000 /dev/urandom > index; echo 1 > small", NULL);
    machine_shell(STANDBY, "ls -i > ../before");
    replicate("printf header | dd of=index conv=notrunc status=none; chmod 600 small");
    assert_true(machines_are_equal(HOLDER, STANDBY));
    machine_shell(STANDBY, "ls -i | cmp - ../before; test $(stat -c %a small) = 600");
}

static void a_file_with_a_name_elsewhere_is_never_changed_in_place(void **state)
{
    (void)state;
    begin("head -c 2000000 /dev/urandom > index", NULL);
    machine_shell(STANDBY, "ln index ../backup; cp index ../copy");
    replicate("printf header | dd of=index conv=notrunc status=none");
    assert_true(machines_are_equal(HOLDER, STANDBY));
    machine_shell(STANDBY, "cmp ../backup ../copy");
}

static void a_deleted_directory_goes_although_it_has_excluded_files(void **state)
{
    (void)state;
    begin("mkdir -p gone/below stays", "cache");
    machine_shell(STANDBY, "mkdir gone/below/cache; echo mine > gone/below/cache/f; echo too > stays/cache");
    replicate("rm -r gone");
    machine_shell(STANDBY, "test ! -e gone; test -e stays/cache; test " SET_ASIDE " = mine");
}

static void a_file_that_cannot_be_read_is_set_aside(void **state)
{
    (void)state;
    begin("echo one > f", NULL);
    machine_shell(STANDBY, "echo two > f; chmod 0 f");
    assert_true(machines_are_equal(HOLDER, STANDBY));
    machine_shell(STANDBY, "chmod -R u+r ../.set-aside-dust; test " SET_ASIDE " = two");
}

/* A file in the place of .set-aside-dust keeps any from being moved. */
static void a_file_in_the_way_stops_no_other_and_never_replaces_the_stored_one(void **state)
{
    (void)state;
    begin("echo stored > settings", NULL);
    machine_shell(STANDBY, "touch ../.set-aside-dust; echo mine > settings; echo other > stray");
    replicate("echo 1 > upload");
    assert_int_equal(skipped_count(&STANDBY->sync, SKIP_UNWRITTEN), 1);
    assert_int_equal(skipped_count(&STANDBY->sync, SKIP_LEFT), 1);
    machine_shell(STANDBY, "test -e upload; test $(cat settings) = mine");

    machine_hold(STANDBY);
    assert_int_equal(machine_stored_size(STANDBY, "settings"), sizeof "stored");
    machine_shell(STANDBY, "echo by the program > settings");
    machine_cut(STANDBY);
    assert_int_equal(machine_stored_size(STANDBY, "settings"), sizeof "by the program");
    assert_int_equal(skipped_count(&STANDBY->sync, SKIP_UNWRITTEN), 0);
}

static void an_unwritten_file_is_tried_again(void **state)
{
    (void)state;
    begin("echo stored > settings", NULL);
    machine_shell(STANDBY, "touch ../.set-aside-dust; echo mine > settings");
    machine_follow(STANDBY);
    machine_shell(STANDBY, "rm ../.set-aside-dust");
    assert_true(machines_are_equal(HOLDER, STANDBY));
    assert_int_equal(skipped_count(&STANDBY->sync, SKIP_UNWRITTEN), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        SYNC_TEST(only_what_dust_has_written_is_destroyed),
        SYNC_TEST(a_write_into_the_first_block_or_a_new_mode_keeps_the_file),
        SYNC_TEST(a_file_with_a_name_elsewhere_is_never_changed_in_place),
        SYNC_TEST(a_deleted_directory_goes_although_it_has_excluded_files),
        SYNC_TEST(a_file_that_cannot_be_read_is_set_aside),
        SYNC_TEST(a_file_in_the_way_stops_no_other_and_never_replaces_the_stored_one),
        SYNC_TEST(an_unwritten_file_is_tried_again),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
