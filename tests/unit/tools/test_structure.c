/* tools/dust/changes/rows/structure: seeded damages to real databases, judged beside PRAGMA quick_check. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <sqlite3.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/changes/rows/structure.h"
#include "vfs/util/bytes.h"

#define DAMAGES 600 /* for each database */
#define CONTENT                                                                                                        \
    "CREATE TABLE t(id INTEGER PRIMARY KEY, a, b); CREATE INDEX i ON t(a, b); CREATE VIEW v AS SELECT 1;"              \
    "CREATE TABLE w(k PRIMARY KEY, x) WITHOUT ROWID; CREATE TABLE empty(x); CREATE VIRTUAL TABLE f USING fts5(x);"     \
    "WITH s(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s LIMIT 400) "                                                 \
    "INSERT INTO t SELECT n * 77 - 900, n % 13, zeroblob(iif(n % 50, n % 90, 9000)) FROM s;"                           \
    "INSERT INTO w SELECT 'key' || id, b FROM t; INSERT INTO f SELECT id FROM t LIMIT 9;"                              \
    "DELETE FROM t WHERE id % 5 = 0 OR id BETWEEN 3000 AND 9000; UPDATE w SET x = 1 WHERE k GLOB '*3'"

static const char *const settings[] = {"PRAGMA page_size = 512", "PRAGMA page_size = 4096",
    "PRAGMA page_size = 1024; PRAGMA auto_vacuum = INCREMENTAL", "PRAGMA page_size = 512; PRAGMA auto_vacuum = FULL",
    "PRAGMA page_size = 2048; PRAGMA encoding = 'UTF-16le'", "PRAGMA page_size = 65536"};

static uint32_t next_random(uint64_t *seed)
{
    *seed = *seed * 6364136223846793005U + 1442695040888963407U;
    return (uint32_t)(*seed >> 33);
}

static int read_memory(void *file, uint64_t offset, void *out, size_t len, struct err *e)
{
    (void)e;
    memcpy(out, (uint8_t *)file + offset, len);
    return DUST_OK;
}

static bool is_sound(uint8_t *file, size_t size)
{
    struct err e;

    return structure_check(&(struct db_version){.size = size, .read = read_memory, .user = file}, &e) == DUST_OK;
}

static uint8_t *make(const char *setting, const char *content, size_t *size)
{
    sqlite3_int64 n;
    uint8_t *file;
    sqlite3 *db;

    assert_int_equal(sqlite3_open(":memory:", &db), SQLITE_OK);
    assert_int_equal(sqlite3_exec(db, setting, NULL, NULL, NULL), SQLITE_OK);
    assert_int_equal(sqlite3_exec(db, content, NULL, NULL, NULL), SQLITE_OK);
    file = sqlite3_serialize(db, "main", &n, 0);
    *size = (size_t)n;
    sqlite3_close(db);
    return file;
}

static int note_finding(void *has_finding, int n_columns, char **values, char **names)
{
    (void)n_columns, (void)names;
    *(bool *)has_finding |= strstr(values[0], "*** in database") != NULL;
    return 0;
}

/* Not for the text of a definition, nor for a row's values. */
static bool is_refused_for_structure(uint8_t *file, size_t size)
{
    bool has_finding = false;
    sqlite3 *db;

    assert_int_equal(sqlite3_open(":memory:", &db), SQLITE_OK);
    sqlite3_deserialize(db, "main", file, (int64_t)size, (int64_t)size, SQLITE_DESERIALIZE_READONLY);
    sqlite3_exec(db, "PRAGMA quick_check", note_finding, &has_finding, NULL);
    has_finding |= strcmp(sqlite3_errmsg(db), sqlite3_errstr(SQLITE_CORRUPT)) == 0;
    sqlite3_close(db);
    return has_finding;
}

/* As a disk or a careless copy would. The schema's page has only its header damaged, since the rest is mostly text. */
static void damage(uint8_t *file, size_t size, size_t page_size, uint64_t *seed)
{
    size_t n_pages = size / page_size, number = 1 + next_random(seed) % (n_pages - 1);
    uint8_t *page = file + number * page_size, *other = file + (1 + next_random(seed) % (n_pages - 1)) * page_size;

    switch (next_random(seed) % 7) {
    case 0:
        memset(page, 0, page_size);
        break;
    case 1:
        memmove(page, other, page_size);
        break;
    case 2:
        memmove(page + page_size / 2, other + page_size / 2, page_size / 2);
        break;
    case 3:
        page[next_random(seed) % 24] ^= (uint8_t)(1U << next_random(seed) % 8);
        break;
    case 4:
        page[page_size - 1 - next_random(seed) % 400] = (uint8_t)next_random(seed);
        break;
    case 5:
        file[(const size_t[]){35, 39, 55, 67, 100, 102, 104, 106, 107, 111}[next_random(seed) % 10]]++;
        break;
    default:
        put_be32(page + 4 * (size_t)(next_random(seed) % 4), 1 + next_random(seed) % (uint32_t)n_pages);
    }
}

static void test_it_refuses_what_sqlite_refuses(void **state)
{
    unsigned n_refused = 0;

    (void)state;
    for (size_t i = 0; i < sizeof settings / sizeof *settings; i++) {
        size_t size;
        uint8_t *sound = make(settings[i], CONTENT, &size), *file = malloc(size);

        assert_true(is_sound(sound, size));
        for (uint64_t n = 0; n < DAMAGES; n++) {
            uint64_t seed = n + DAMAGES * i;

            memcpy(file, sound, size);
            damage(file, size, sound[17] == 1 ? 65536 : (size_t)sound[16] << 8, &seed);
            if (is_refused_for_structure(file, size)) {
                n_refused++;
                if (is_sound(file, size)) {
                    fail_msg("damage %u passes with %s", (unsigned)n, settings[i]);
                }
            }
        }
        free(file);
        sqlite3_free(sound);
    }
    print_message("SQLite and the check have refused %u damages\n", n_refused);
    assert_true(n_refused > 300);
}

static void test_it_refuses_a_table_without_a_definition(void **state)
{
    size_t size;
    uint8_t *file = make(settings[1], CONTENT, &size);

    (void)state;
    memset(memmem(file, size, "CREATE TABLE t", strlen("CREATE TABLE t")), 0, 9);
    assert_false(is_sound(file, size));
    sqlite3_free(file);
}

/* Each state on the way has other free blocks, fragments and depths. */
static void test_it_passes_whatever_sqlite_writes(void **state)
{
    (void)state;
    for (size_t i = 0; i < sizeof settings / sizeof *settings; i++) {
        uint64_t seed = i;
        sqlite3 *db;

        assert_int_equal(sqlite3_open(":memory:", &db), SQLITE_OK);
        sqlite3_exec(db, settings[i], NULL, NULL, NULL);
        assert_int_equal(sqlite3_exec(db, CONTENT, NULL, NULL, NULL), SQLITE_OK);
        for (int step = 0; step < 120; step++) {
            char *sql = sqlite3_mprintf("UPDATE t SET b = zeroblob(abs(id) %% %u) WHERE id %% 7 = %u;"
                                        "DELETE FROM w WHERE k GLOB '*%u'; REPLACE INTO w SELECT id, b FROM t LIMIT %u;"
                                        "CREATE TABLE t%d(x UNIQUE DEFAULT '%.*c'); DROP TABLE IF EXISTS t%u",
                1 + next_random(&seed) % 900, next_random(&seed) % 7, next_random(&seed) % 10, next_random(&seed) % 99,
                step, (int)(next_random(&seed) % 700), 'x', next_random(&seed) % 60);
            sqlite3_int64 size;
            uint8_t *file;

            assert_int_equal(sqlite3_exec(db, sql, NULL, NULL, NULL), SQLITE_OK);
            file = sqlite3_serialize(db, "main", &size, 0);
            assert_true(is_sound(file, (size_t)size));
            sqlite3_free(file);
            sqlite3_free(sql);
        }
        sqlite3_close(db);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_it_refuses_what_sqlite_refuses),
        cmocka_unit_test(test_it_refuses_a_table_without_a_definition),
        cmocka_unit_test(test_it_passes_whatever_sqlite_writes),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
