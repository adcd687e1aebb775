/* What a diff and an undo ask about each object of a schema must not take a pass over all the others. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tools/dust/changes/diff/objects.h"

#define N_TABLES 1000
#define COMPARISONS_FOR_A_TABLE 100 /* a linear search takes 500 on average */

static size_t n_comparisons;

int __real_sqlite3_stricmp(const char *a, const char *b);
int __wrap_sqlite3_stricmp(const char *a, const char *b);

int __wrap_sqlite3_stricmp(const char *a, const char *b)
{
    n_comparisons++;
    return __real_sqlite3_stricmp(a, b);
}

static sqlite3 *open_with_tables(void)
{
    char sql[64];
    sqlite3 *db;

    assert_int_equal(sqlite3_open(":memory:", &db), SQLITE_OK);
    for (int i = 0; i < N_TABLES; i++) {
        sqlite3_snprintf(sizeof sql, sql, "CREATE TABLE t%d(x)", i);
        assert_int_equal(sqlite3_exec(db, sql, NULL, NULL, NULL), SQLITE_OK);
    }
    return db;
}

static void test_few_names_are_compared(void **state)
{
    struct db_objects before = {.at = NULL}, after = {.at = NULL};
    sqlite3 *db = open_with_tables();
    size_t n_staying = 0;
    struct err e;

    (void)state;
    assert_int_equal(objects_load(db, &before, &e), DUST_OK);
    assert_int_equal(sqlite3_exec(db, "DROP TABLE t7", NULL, NULL, NULL), SQLITE_OK);
    assert_int_equal(objects_load(db, &after, &e), DUST_OK);
    for (size_t i = 0; i < before.n; i++) {
        n_staying += object_stays(&before, &after, &before.at[i]);
    }
    assert_int_equal(n_staying, N_TABLES - 1);
    assert_true(n_comparisons >= N_TABLES && n_comparisons <= (size_t)N_TABLES * COMPARISONS_FOR_A_TABLE);
    objects_free(&before);
    objects_free(&after);
    sqlite3_close(db);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_few_names_are_compared)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
