/* patterns: the stems of a list, and the root that holds them. The tests run in a directory with db/, db2/, store/a/
 * and a symbolic link `link` to store/a. In their texts, @ stands for that directory. */
#undef NDEBUG
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vfs/paths/patterns.h"

static char dir[PATH_MAX];

static int set_up(void **state)
{
    char name[] = "/tmp/dust-test-patterns-XXXXXX";

    (void)state;
    return mkdtemp(name) == NULL || realpath(name, dir) == NULL || chdir(dir) != 0 || mkdir("db", 0700) != 0 ||
           mkdir("db2", 0700) != 0 || mkdir("store", 0700) != 0 || mkdir("store/a", 0700) != 0 ||
           symlink("store/a", "link") != 0;
}

static int tear_down(void **state)
{
    (void)state;
    return chdir(dir) != 0 || unlink("link") != 0 || rmdir("store/a") != 0 || rmdir("store") != 0 ||
           rmdir("db2") != 0 || rmdir("db") != 0 || rmdir(dir) != 0;
}

static const char *expand(const char *text, char out[PATH_MAX])
{
    char *end = out;

    for (*end = '\0'; *text != '\0'; text++) {
        end = stpcpy(end, *text == '@' ? dir : (char[]){*text, '\0'});
    }
    return out;
}

struct visits {
    char stems[PATH_MAX]; /* each in brackets; that of a directory is followed by a slash */
    unsigned until_stop;  /* 0: never stop */
};

static bool note_stem(void *ctx, const char *stem, bool is_file)
{
    struct visits *v = ctx;

    stpcpy(stpcpy(stpcpy(v->stems + strlen(v->stems), "["), stem), is_file ? "]" : "]/");
    return --v->until_stop == 0;
}

static void assert_stems(const char *list, const char *expected)
{
    struct visits v = {.until_stop = 0};
    char text[PATH_MAX];

    assert_false(patterns_visit_stems(expand(list, text), note_stem, &v));
    assert_string_equal(v.stems, expand(expected, text));
}

static void assert_root(const char *list, const char *path, const char *expected)
{
    char text[PATH_MAX], file[PATH_MAX], root[PATH_MAX];

    patterns_root(expand(list, text), expand(path, file), root);
    assert_string_equal(root, expand(expected, text));
}

static void a_stem_ends_before_the_first_wildcard(void **state)
{
    (void)state;
    assert_stems("@/db/app.db", "[@/db/app.db]");
    assert_stems("@/db/*.db", "[@/db]/");
    assert_stems("@/db/app-?.db", "[@/db]/");
    assert_stems("@/store/[ab]/x.db", "[@/store]/");
    assert_stems("/*.db", "[/]/");
    assert_stems(" @/db/x.db, @/db2/*.db:@/store/y.db ", "[@/db/x.db][@/db2]/[@/store/y.db]");
}

static void a_pattern_that_begins_with_a_star_has_no_stem(void **state)
{
    (void)state;
    assert_stems("*.db:*/db/x.db", "");
    assert_stems("", "");
}

static void a_stem_is_resolved_as_far_as_it_exists(void **state)
{
    (void)state;
    assert_stems("db/*.db:x.db:t?.db", "[@/db]/[@/x.db][@]/");
    assert_stems("@/link/*.db:link/../x.db", "[@/store/a]/[@/store/x.db]");
    assert_stems("@/link/new/er/*.db:@/new/x.db", "[@/store/a/new/er]/[@/new/x.db]");
    assert_stems("/dust-test-missing/*.db", "[/dust-test-missing]/");
}

static void a_change_of_directory_does_not_move_a_stem(void **state)
{
    char list[PATH_MAX];

    (void)state;
    assert_true(patterns_add_absolute("db/*.db", list, sizeof list));
    assert_int_equal(chdir("store"), 0);
    assert_stems(list, "[@/db]/");
    assert_root(list, "@/db/x.db", "@/db");
    assert_int_equal(chdir(dir), 0);
}

static void the_visitor_can_stop(void **state)
{
    struct visits v = {.until_stop = 2};
    char text[PATH_MAX];

    (void)state;
    assert_true(patterns_visit_stems("a.db:b.db:c.db", note_stem, &v));
    assert_string_equal(v.stems, expand("[@/a.db][@/b.db]", text));
}

static void the_root_is_the_deepest_common_directory(void **state)
{
    (void)state;
    assert_root("*.db", "@/db/x.db", "@/db");
    assert_root("@/db/x.db:@/db/y.db", "@/db/x.db", "@/db");
    assert_root("@/db/*.db:@/db/new/*.db", "@/db/x.db", "@/db");
    assert_root("@/store/*.db", "@/store/a/x.db", "@/store");
    assert_root("@/link/*.db", "@/store/a/x.db", "@/store/a");
    assert_root("db/*.db:store/a/y.db", "@/db/x.db", "@");
}

static void a_common_prefix_of_names_is_no_common_directory(void **state)
{
    (void)state;
    assert_root("@/db/*.db:@/db2/*.db", "@/db/x.db", "@");
    assert_root("@/db/*.db:@/db2/*.db", "@/db2/x.db", "@");
    assert_root("@/db/*.db:@/db.sqlite", "@/db/x.db", "@");
}

static void the_root_can_be_that_of_the_file_system(void **state)
{
    (void)state;
    assert_root("@/db/*.db:/dust-test-missing/*.db", "@/db/x.db", "/");
    assert_root("/*.db", "@/db/x.db", "/");
    assert_root("/x.db", "/x.db", "/");
}

static void a_file_in_a_data_directory_never_matches(void **state)
{
    char path[PATH_MAX];

    (void)state;
    assert_int_equal(mkdir("db/a-dust", 0700), 0);
    assert_true(patterns_match("db/*", expand("@/db/a-dust/x.db", path)));
    assert_int_equal(mknod("db/a-dust/member", S_IFREG | 0600, 0), 0);
    assert_false(patterns_match("db/*", path));
    assert_int_equal(unlink("db/a-dust/member"), 0);
    assert_int_equal(rmdir("db/a-dust"), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_stem_ends_before_the_first_wildcard),
        cmocka_unit_test(a_pattern_that_begins_with_a_star_has_no_stem),
        cmocka_unit_test(a_stem_is_resolved_as_far_as_it_exists),
        cmocka_unit_test(a_change_of_directory_does_not_move_a_stem),
        cmocka_unit_test(the_visitor_can_stop),
        cmocka_unit_test(the_root_is_the_deepest_common_directory),
        cmocka_unit_test(a_common_prefix_of_names_is_no_common_directory),
        cmocka_unit_test(the_root_can_be_that_of_the_file_system),
        cmocka_unit_test(a_file_in_a_data_directory_never_matches),
    };

    return cmocka_run_group_tests(tests, set_up, tear_down);
}
