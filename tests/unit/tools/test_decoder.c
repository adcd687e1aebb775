/* decoder: how much it reads, and what it does when a read or its temporary file fails. tests/changes/test_decoder.py
 * checks the rows. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "tests/changes/versions.h"
#include "tools/dust/changes/rows/decoder.h"
#include "tools/dust/changes/rows/memory_parents.h"

#define FILL "WITH s(n) AS (VALUES (1) UNION ALL SELECT n + 1 FROM s LIMIT %d) INSERT INTO t SELECT 2 * n, %s FROM s"

static const char *const table_kinds[] = {"", "WITHOUT ROWID"};

/* A database, and a decoder that follows it. */
struct followed {
    sqlite3 *sqlite;
    struct decoder *decoder;
    struct tracked_db db;
    struct buffer before, after, parents;
    struct numbers blocks;
    struct err e;
};

static struct {
    unsigned reads, failing_read; /* 0: none fails */
    unsigned inserts, updates, deletes;
    int64_t last_key;
} seen;

static int read_counted(void *user, uint64_t offset, void *out, size_t len, struct err *e)
{
    return ++seen.reads == seen.failing_read ? err_set(e, DUST_IO, "a bad sector")
                                             : read_memory(user, offset, out, len, e);
}

static int take_schema(void *user, const struct schema_change *change, struct err *e)
{
    (void)user, (void)change, (void)e;
    return DUST_OK;
}

static int take_bytes(void *user, const uint8_t *bytes, size_t len, struct err *e)
{
    (void)user, (void)bytes, (void)len, (void)e;
    return DUST_OK;
}

static int take_row(void *user, const struct row_change *change, struct err *e)
{
    const struct row *row = change->after != NULL ? change->after : change->before;

    seen.inserts += change->before == NULL;
    seen.deletes += change->after == NULL;
    seen.updates += change->before != NULL && change->after != NULL;
    if (change->after != NULL) {
        assert_true(row->values[0].integer > seen.last_key);
        seen.last_key = row->values[0].integer;
    }
    return row != NULL ? sql_value_read(&row->values[1], take_bytes, user, e) : DUST_CORRUPT;
}

static void write_sql(struct followed *f, const char *sql)
{
    sqlite3_int64 size = 0;
    uint8_t *bytes;

    assert_int_equal(sqlite3_exec(f->sqlite, sql, NULL, NULL, NULL), SQLITE_OK);
    bytes = sqlite3_serialize(f->sqlite, "main", &size, 0);
    buffer_free(&f->before);
    f->before = f->after;
    f->after = (struct buffer){.data = NULL};
    assert_true(buffer_append(&f->after, bytes, (size_t)size));
    sqlite3_free(bytes);
}

/* Decodes the last write. */
static int decode(struct followed *f, unsigned failing_read)
{
    const struct db_version before = {f->before.len, read_counted, &f->before};
    const struct db_version after = {f->after.len, read_counted, &f->after};
    const struct written_blocks written = differing_blocks(&f->before, &f->after, &f->blocks);
    const struct change_sink sink = {take_schema, take_row, NULL};

    memset(&seen, 0, sizeof seen);
    seen.failing_read = failing_read;
    return decoder_compare(f->decoder, &f->db, &before, &after, &written, &sink, &f->e);
}

static void begin(struct followed *f, const char *temp_dir, const char *kind, int n_rows, const char *value)
{
    char *sql = sqlite3_mprintf("CREATE TABLE t(k INTEGER PRIMARY KEY, v) %s;" FILL, kind, n_rows, value);
    struct db_version first;

    *f = (struct followed){.decoder = decoder_new(temp_dir), .db.parents = memory_parents(&f->parents)};
    assert_int_equal(sqlite3_open(":memory:", &f->sqlite), SQLITE_OK);
    write_sql(f, sql);
    sqlite3_free(sql);
    first = memory_version(&f->after);
    assert_int_equal(decoder_scan(f->decoder, &f->db, &first, &f->e), DUST_OK);
}

static void end(struct followed *f)
{
    sqlite3_close(f->sqlite);
    tracked_db_release(&f->db);
    decoder_free(f->decoder);
    buffer_free(&f->before);
    buffer_free(&f->after);
    buffer_free(&f->parents);
    numbers_free(&f->blocks);
}

/* The most that one of several changes of a row needs. */
static unsigned reads_for_one_row(const char *kind, int n_rows)
{
    static const char *const changes[] = {"UPDATE t SET v = 1 WHERE k = 1000",
        "INSERT INTO t VALUES (501, zeroblob(900))", "INSERT INTO t SELECT max(k) + 1, zeroblob(9000) FROM t",
        "DELETE FROM t WHERE k = 2"};
    struct followed f;
    unsigned most = 0;

    begin(&f, "/tmp", kind, n_rows, "zeroblob(100)");
    for (size_t i = 0; i < sizeof changes / sizeof *changes; i++) {
        write_sql(&f, changes[i]);
        assert_int_equal(decode(&f, 0), DUST_OK);
        assert_int_equal(seen.inserts + seen.updates + seen.deletes, 1);
        most = seen.reads > most ? seen.reads : most;
    }
    end(&f);
    return most;
}

/* The larger database has some 6,000 pages, and a tree that is one or two levels deeper. */
static void test_one_row_needs_few_reads_in_a_database_of_any_size(void **state)
{
    (void)state;
    for (size_t i = 0; i < 2; i++) {
        unsigned small = reads_for_one_row(table_kinds[i], 2000), large = reads_for_one_row(table_kinds[i], 200000);

        print_message("%u reads among 2,000 rows, %u among 200,000 %s\n", small, large, table_kinds[i]);
        assert_in_range(large, 1, 2 * small);
        assert_in_range(large, 1, 100);
    }
}

static void test_every_failing_read_is_reported_and_a_retry_is_right(void **state)
{
    (void)state;
    for (size_t i = 0; i < 2; i++) {
        unsigned nth = 0;

        for (bool has_failed = true; has_failed;) {
            struct followed f;

            begin(&f, "/tmp", table_kinds[i], 40, "zeroblob(iif(n = 9, 6000, 300))");
            write_sql(&f, "DELETE FROM t WHERE k < 8; UPDATE t SET v = zeroblob(7000) WHERE k IN (18, 40);"
                          "INSERT INTO t VALUES (99, 1); ALTER TABLE t ADD w");
            has_failed = decode(&f, ++nth) != DUST_OK;
            assert_int_equal(has_failed, seen.reads >= nth);
            if (has_failed) {
                assert_string_equal(f.e.text, "a bad sector");
                assert_int_equal(decode(&f, 0), DUST_OK);
            }
            assert_true(seen.deletes == 3 && seen.updates == 2 && seen.inserts == 1);
            end(&f);
        }
        assert_true(nth > 20);
    }
}

static void test_a_large_transaction_goes_through_the_temporary_folder(void **state)
{
    char dir[] = "/tmp/dust-decoder-XXXXXX/missing", *slash = strrchr(dir, '/');
    struct followed f;

    (void)state;
    *slash = '\0';
    assert_non_null(mkdtemp(dir));
    *slash = '/';
    begin(&f, dir, "WITHOUT ROWID", 300000, "0");
    write_sql(&f, "DELETE FROM t WHERE k % 20 = 0; UPDATE t SET v = 1");
    assert_int_not_equal(decode(&f, 0), DUST_OK);
    assert_non_null(strstr(f.e.text, dir));

    *slash = '\0';
    assert_int_equal(decode(&f, 0), DUST_OK);
    assert_true(seen.deletes == 30000 && seen.updates == 270000 && seen.inserts == 0);
    end(&f);
    assert_int_equal(remove(dir), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_one_row_needs_few_reads_in_a_database_of_any_size),
        cmocka_unit_test(test_every_failing_read_is_reported_and_a_retry_is_right),
        cmocka_unit_test(test_a_large_transaction_goes_through_the_temporary_folder),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
