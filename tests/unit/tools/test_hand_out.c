/* hand_out: a failure that tests/run/test_pause_directory.py cannot cause in a running member. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tools/dust/run/pause/hand_out.h"

/* These stand in for paused_directory.c, which needs a member. */
bool paused_has_files(const char *directory, bool skips_members)
{
    (void)directory;
    (void)skips_members;
    return true;
}

int paused_save(struct paused_directory *p, enum pause_phase phase)
{
    fail_msg("the incomplete record of %s was saved in phase %d", p->path, phase);
    return DUST_IO;
}

int paused_set_mark(struct paused_directory *p, bool is_marked)
{
    fail_msg("the mark of %s was set to %d", p->path, is_marked);
    return DUST_IO;
}

/* In any other phase, `dust run` would take the pause for an interrupted one, and set the operator's data aside. */
static void test_an_inherited_directory_stays_open_if_the_databases_cannot_be_listed(void **state)
{
    static struct paused_directory p = {
        .first = "absent/first", .path = "absent", .record = {.phase = PAUSE_OPEN, .token = 7, .is_inherited = true}};

    (void)state;
    assert_int_equal(sqlite3_open(":memory:", &p.member), SQLITE_OK); /* it has no table dust_databases */
    assert_int_equal(hand_out_inherit(&p), DUST_AGAIN);
    assert_int_equal(p.record.phase, PAUSE_OPEN);
    assert_int_equal(p.record.token, 7);
    assert_true(p.record.is_inherited);
    sqlite3_close(p.member);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_an_inherited_directory_stays_open_if_the_databases_cannot_be_listed),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
