/* Unit tests of ext/target: what it changes is found in whatever form a statement has. */
#undef NDEBUG
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "ext/util/target.h"

static void targets(void **state)
{
    static const struct {
        const char *sql, *schema, *table; /* table NULL: no such statement */
    } cases[] = {
        {"INSERT INTO t VALUES(1)", "", "t"},
        {"insert or replace into main.t(x) values(1)", "main", "t"},
        {"INSERT INTO\"a \"\"b\"\"\"(x) VALUES(1)", "", "a \"b\""},
        {"REPLACE INTO [a[ b]VALUES(1)", "", "a[ b"},
        {"REPLACE INTO `temp` . 'it''s' VALUES(1)", "temp", "it's"},
        {"UPDATE t SET x = 1", "", "t"},
        {"UPDATE OR IGNORE temp.t SET x = 1", "temp", "t"},
        {" ;\n-- INSERT INTO a\n/* INSERT INTO b */ DELETE /**/ FROM--\nt1$\xc3\xa9", "", "t1$\xc3\xa9"},
        {"WITH a AS (DELETE), \"INSERT\"(x) AS (SELECT ')' FROM (VALUES(1))) UPDATE t SET x = 1", "", "t"},
        {"WITH a AS (SELECT 1) SELECT * FROM a", NULL, NULL},
        {"WITH a AS (SELECT 1", NULL, NULL},
        {"CREATE TABLE IF NOT EXISTS t(x)", NULL, NULL},
        {"INSERTS INTO t", NULL, NULL},
        {"", NULL, NULL},
        {"/* no end", NULL, NULL},
        {"DELETE", "", ""},
        {"DELETE FROM \"", "", "\""},
        {"DELETE FROM 'a''", "", "a'"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct target t;

        assert_int_equal(target_of(cases[i].sql, &t), cases[i].table != NULL);
        if (cases[i].table != NULL) {
            assert_string_equal(t.schema, cases[i].schema);
            assert_string_equal(t.table, cases[i].table);
        }
    }
}

/* A name of any length fits, or is left out. */
static void long_names(void **state)
{
    char sql[2 * TARGET_NAME_MAX] = "DELETE FROM ";
    size_t start = strlen(sql);

    (void)state;
    for (size_t n = TARGET_NAME_MAX - 4; n < TARGET_NAME_MAX + 4; n++) {
        struct target t;

        memset(sql + start, 'a', n);
        sql[start + n] = '\0';
        assert_true(target_of(sql, &t));
        assert_int_equal(strlen(t.table), n < TARGET_NAME_MAX ? n : 0);
    }
}

static void new_ones(void **state)
{
    static const struct {
        const char *sql, *schema, *table;
    } cases[] = {
        {"CREATE TABLE t(x)", "main", "t"},
        {"create table if not exists \"a b\".t AS SELECT 1", "a b", "t"},
        {"CREATE TEMP TABLE t AS SELECT 1", "temp", "t"},
        {"CREATE TEMPORARY TABLE IF NOT EXISTS temp.t(x)", "temp", "t"},
        {"CREATE TEMP VIEW t AS SELECT 1", NULL, NULL},
        {"CREATE INDEX i ON t(x)", "main", "i"},
        {"CREATE UNIQUE INDEX IF NOT EXISTS e.i ON t(x)", "e", "i"},
        {"CREATE VIRTUAL TABLE t USING fts5(x)", NULL, NULL},
        {"DROP TABLE t", NULL, NULL},
        {"CREATE", NULL, NULL},
    };

    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct target t;

        assert_int_equal(creates(cases[i].sql, &t), cases[i].table != NULL);
        if (cases[i].table != NULL) {
            assert_string_equal(t.schema, cases[i].schema);
            assert_string_equal(t.table, cases[i].table);
        }
    }
}

static void copies(void **state)
{
    static const char *const yes[] = {"VACUUM INTO 'x'", "; vacuum\tmain/**/into ?1", "VACUUM \"into\" INTO f()"};
    static const char *const no[] = {"VACUUM", "VACUUM main", "VACUUM \"into\"", "INSERT INTO t VALUES(1)", ""};

    (void)state;
    for (size_t i = 0; i < sizeof yes / sizeof yes[0]; i++) {
        assert_true(is_vacuum_into(yes[i]));
    }
    for (size_t i = 0; i < sizeof no / sizeof no[0]; i++) {
        assert_false(is_vacuum_into(no[i]));
    }
}

static void only_another_letter_tells_that_it_is_something_else(void **state)
{
    static const char *const maybe[] = {"PRAGMA", "pragma", " select", ";", "-- x", "/**/", "[", "@", "\xef\xbb\xbf", ""};

    (void)state;
    for (size_t i = 0; i < sizeof maybe / sizeof *maybe; i++) {
        assert_true(may_begin_with(maybe[i], 'P'));
    }
    assert_false(may_begin_with("ALTER", 'P'));
    assert_false(may_begin_with("select", 'P'));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_another_letter_tells_that_it_is_something_else),
        cmocka_unit_test(targets),
        cmocka_unit_test(long_names),
        cmocka_unit_test(new_ones),
        cmocka_unit_test(copies),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
