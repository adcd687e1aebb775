/* wildcard: random patterns give the same answers as the C library's fnmatch and glob. */
#undef NDEBUG
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <fnmatch.h>
#include <glob.h>
#include <locale.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vfs/util/wildcard.h"

#define COUNT(array) (sizeof(array) / sizeof(array)[0])
#define TEXT_SIZE 200

static unsigned seed = 1;

static const char *random_text(const char *const *parts, size_t n_parts, unsigned most, char out[TEXT_SIZE])
{
    char *end = out;

    *end = '\0';
    for (unsigned n = 1 + (unsigned)rand_r(&seed) % most; n > 0; n--) {
        end = stpcpy(end, parts[(unsigned)rand_r(&seed) % n_parts]);
    }
    return out;
}

static void compare_with_fnmatch(const char *locale)
{
    static const char *const in_patterns[] = {"*", "*", "?", "a", "b", "/", ".", "\xc3\xa9", "\\*", "\\a", "]", "-",
        "[ab]", "[!a]", "[^a-c]", "[]a]", "[a-]", "[\\]]", "[[:digit:]]", "[![:alpha:]/]", "[\xc3\xa9]", "[[]"};
    static const char *const in_texts[] = {"a", "a", "b", "d", "/", ".", "\xc3\xa9", "*", "]", "[", "-", "7"};
    char pattern[TEXT_SIZE], text[TEXT_SIZE];
    unsigned matches = 0;

    assert_non_null(setlocale(LC_CTYPE, locale));
    for (unsigned i = 0; i < 200000; i++) {
        bool expected = fnmatch(random_text(in_patterns, COUNT(in_patterns), 5, pattern),
                            random_text(in_texts, COUNT(in_texts), 5, text), 0) == 0;

        if (wildcard_match(pattern, text) != expected) {
            fail_msg("%s and %s: expected %d", pattern, text, expected);
        }
        matches += expected;
    }
    assert_true(matches > 5000);
}

static void test_match_in_the_c_locale(void **state)
{
    (void)state;
    compare_with_fnmatch("C");
}

static void test_match_in_utf8(void **state)
{
    (void)state;
    compare_with_fnmatch("C.UTF-8");
}

static void test_unfinished_patterns(void **state)
{
    (void)state;
    assert_true(wildcard_match("a[b", "a[b"));
    assert_true(wildcard_match("*[", "a["));
    assert_true(wildcard_match("[]", "[]"));
    assert_false(wildcard_match("a\\", "a\\"));
    assert_false(wildcard_match("a\\", "a"));
    assert_true(wildcard_match("", ""));
}

/* Each path that exists has to be among glob's, which loses it. */
static bool cross_off(void *ctx, const char *path)
{
    glob_t *expected = ctx;
    size_t i = 0;

    if (access(path, F_OK) != 0) {
        return false;
    }
    while (i < expected->gl_pathc && strcmp(expected->gl_pathv[i], path) != 0) {
        i++;
    }
    assert_true(i < expected->gl_pathc);
    expected->gl_pathv[i][0] = '\0';
    return false;
}

static bool stop_at_once(void *calls, const char *path)
{
    (void)path;
    return ++*(unsigned *)calls == 1;
}

static void test_expand(void **state)
{
    static const char *const tree[] = {"a", "ab", ".a", "*", "a/a", "a/b", "a/.b", "ab/a", ".a/a", "*/b", "a/b/a"};
    static const char *const parts[] = {"*", "?", "a", "b", "*/", "a/", "?/", ".a/", "\\*/", "[ab]", "[ab]*/"};
    char dir[] = "/tmp/dust-test-wildcard-XXXXXX", pattern[TEXT_SIZE];
    unsigned calls = 0;
    size_t found = 0;

    (void)state;
    assert_true(mkdtemp(dir) != NULL && chdir(dir) == 0);
    for (size_t i = 0; i < COUNT(tree); i++) {
        assert_int_equal(mkdir(tree[i], 0700), 0);
    }
    for (unsigned i = 0; i < 3000; i++) {
        size_t n = strlen(random_text(parts, COUNT(parts), 4, pattern));
        glob_t expected = {0};

        glob(pattern, pattern[n - 1] == '/' ? 0 : GLOB_PERIOD, NULL, &expected);
        assert_false(wildcard_expand(pattern, cross_off, &expected));
        for (size_t k = 0; k < expected.gl_pathc; k++) {
            assert_string_equal(expected.gl_pathv[k], "");
        }
        found += expected.gl_pathc;
        globfree(&expected);
    }
    assert_true(found > 1000);
    assert_true(wildcard_expand("*/*", stop_at_once, &calls));
    assert_int_equal(calls, 1);
    for (size_t i = COUNT(tree); i-- > 0;) {
        assert_int_equal(rmdir(tree[i]), 0);
    }
    assert_int_equal(rmdir(dir), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_match_in_the_c_locale),
        cmocka_unit_test(test_match_in_utf8),
        cmocka_unit_test(test_unfinished_patterns),
        cmocka_unit_test(test_expand),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
