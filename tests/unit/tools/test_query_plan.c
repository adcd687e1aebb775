/* Which plans count as a scan of a growing table. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tools/dust/run/files/query_plan.h"

#define EMPTY_PACK "SELECT id FROM pack WHERE is_sealed AND NOT EXISTS (SELECT 1 FROM chunk WHERE chunk.pack = "

static const char schema[] =
    "CREATE TABLE chunk(hash BLOB PRIMARY KEY, refs, size, data, pack NOT NULL DEFAULT 0, base) WITHOUT ROWID;"
    "CREATE INDEX chunk_by_pack ON chunk(pack, data);"
    "CREATE TABLE pack(id INTEGER PRIMARY KEY, is_sealed, bytes, live_bytes);"
    "CREATE TABLE record(path BLOB PRIMARY KEY, inode, is_dirty);"
    "CREATE INDEX dirty ON record(is_dirty) WHERE is_dirty;"
    "CREATE TEMP TABLE skipped(path BLOB PRIMARY KEY, kind);";

static bool has_scan(const char *text)
{
    char step[200];
    sqlite3 *db;
    bool found;

    assert_int_equal(sqlite3_open(":memory:", &db), SQLITE_OK);
    assert_int_equal(sqlite3_exec(db, schema, NULL, NULL, NULL), SQLITE_OK);
    found = query_plan_has_scan(db, text, step, sizeof step);
    assert_int_equal(sqlite3_exec(db, text, NULL, NULL, NULL), SQLITE_OK);
    assert_int_equal(sqlite3_close(db), SQLITE_OK);
    return found;
}

static void test_the_search_for_an_empty_pack_of_0_8_0_is_found(void **state)
{
    (void)state;
    assert_true(has_scan(EMPTY_PACK "pack.id)"));
    assert_false(has_scan(EMPTY_PACK "+pack.id)"));
}

static void test_scans_are_found(void **state)
{
    (void)state;
    assert_true(has_scan("SELECT count(*) FROM chunk"));
    assert_true(has_scan("UPDATE record SET is_dirty = 1 WHERE inode = ?"));
    assert_true(has_scan("SELECT 1 FROM pack LEFT JOIN record ON inode = bytes"));
    assert_true(has_scan("DELETE FROM temp.skipped WHERE kind = ?"));
}

static void test_bounded_and_marked_work_passes(void **state)
{
    (void)state;
    assert_false(has_scan("SELECT sum(bytes) FROM pack"));
    assert_false(has_scan("SELECT path FROM record WHERE is_dirty"));
    assert_false(has_scan("SELECT sum(size) FROM (SELECT size FROM chunk WHERE pack = 0 LIMIT 10)"));
    assert_false(has_scan("SELECT count(*) FROM chunk" NOT_RECURRING));
    assert_false(has_scan("SELECT * FROM record LIMIT 1" FIRST_ROWS));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_search_for_an_empty_pack_of_0_8_0_is_found),
        cmocka_unit_test(test_scans_are_found),
        cmocka_unit_test(test_bounded_and_marked_work_passes),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
