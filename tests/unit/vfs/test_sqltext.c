/* Unit tests of vfs/sqltext: whatever is added, the text keeps within its memory, and its end says if it was cut. */
#undef NDEBUG
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "vfs/file/sqltext.h"

#define CUT " /* cut */"

static bool ends_with(const struct sqltext *t, const char *end)
{
    size_t n = strlen(end);

    return t->len >= n && memcmp(t->text + t->len - n, end, n) == 0;
}

static void statements_are_lines(void **state)
{
    struct sqltext t = {0};

    (void)state;
    sqltext_add(&t, "INSERT 1");
    sqltext_add(&t, "INSERT 2");
    assert_int_equal(t.len, 17);
    assert_memory_equal(t.text, "INSERT 1\nINSERT 2", 17);
    sqltext_forget(&t);
    sqltext_add(&t, "INSERT 3");
    assert_int_equal(t.len, 8);
    assert_false(t.cut);
    sqltext_deinit(&t);
}

/* The first statement ends at every place near the end of the memory; then come others, short and long. */
static void any_length_fits(void **state)
{
    static char first[SQL_TEXT_MAX + 100], second[3 * SQL_TEXT_MAX];

    (void)state;
    for (size_t n = SQL_TEXT_MAX - 60; n < sizeof first; n++) {
        for (size_t m = 0; m < 40; m++) {
            struct sqltext t = {0};

            memset(first, 'a', n);
            first[n] = '\0';
            memset(second, 'b', sizeof second - 1);
            second[m == 39 ? sizeof second - 1 : m] = '\0';
            sqltext_add(&t, first);
            for (int i = 0; i < 3; i++) {
                sqltext_add(&t, second);
                assert_in_range(t.len, 1, SQL_TEXT_MAX);
            }
            assert_true(!t.cut || ends_with(&t, CUT));
            assert_true(t.cut || t.len == n + 3 * (m + 1));
            sqltext_deinit(&t);
        }
    }
}

/* The same statement again and again, of every length. */
static void any_number_fits(void **state)
{
    char sql[400];

    (void)state;
    for (size_t n = 0; n < sizeof sql; n++) {
        struct sqltext t = {0};

        memset(sql, 'x', n);
        sql[n] = '\0';
        for (int i = 0; i < 2 * SQL_TEXT_MAX; i++) {
            sqltext_add(&t, sql);
            assert_in_range(t.len, 0, SQL_TEXT_MAX);
        }
        assert_true(n == 0 || ends_with(&t, CUT));
        sqltext_deinit(&t);
    }
}

static void characters_stay_whole(void **state)
{
    static char sql[2 * SQL_TEXT_MAX];

    (void)state;
    for (size_t shift = 0; shift < 3; shift++) {
        struct sqltext t = {0};
        size_t n = shift;

        memset(sql, 'x', shift);
        for (; n + 3 < sizeof sql; n += 3) {
            memcpy(sql + n, "\xe2\x82\xac", 3);
        }
        sql[n] = '\0';
        sqltext_add(&t, sql);
        assert_true(ends_with(&t, "\xe2\x82\xac" CUT));
        sqltext_deinit(&t);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(statements_are_lines),
        cmocka_unit_test(any_length_fits),
        cmocka_unit_test(any_number_fits),
        cmocka_unit_test(characters_stay_whole),
    };

    return cmocka_run_group_tests_name("sqltext", tests, NULL, NULL);
}
