/* literal: SQLite reads every value of a dump back unchanged. */
#include <float.h>
#include <math.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tools/dust/common/literal.h"
#include "tools/dust/common/utf8.h"

static sqlite3 *db;
static sqlite3_stmt *parser, *row;

static int set_up(void **state)
{
    (void)state;
    return sqlite3_open(":memory:", &db) != SQLITE_OK ||
           sqlite3_prepare_v2(db, LITERAL_PARSER_SQL, -1, &parser, NULL) != SQLITE_OK ||
           sqlite3_prepare_v2(db, "SELECT ?1", -1, &row, NULL) != SQLITE_OK;
}

static int tear_down(void **state)
{
    (void)state;
    sqlite3_finalize(parser);
    sqlite3_finalize(row);
    return sqlite3_close(db);
}

/* Takes the result of binding a value to `row`. */
static void assert_round_trip(int bound)
{
    sqlite3_str *sql = sqlite3_str_new(db);
    sqlite3_stmt *back;
    int type;

    assert_int_equal(bound, SQLITE_OK);
    assert_int_equal(sqlite3_step(row), SQLITE_ROW);
    type = sqlite3_column_type(row, 0);
    sqlite3_str_appendall(sql, "SELECT ");
    assert_int_equal(literal_append(sql, row, 0, parser), SQLITE_OK);
    assert_int_equal(strcspn(sqlite3_str_value(sql), "\r"), sqlite3_str_length(sql));
    assert_true(is_utf8(sqlite3_str_value(sql), (size_t)sqlite3_str_length(sql)));
    assert_int_equal(sqlite3_prepare_v2(db, sqlite3_str_value(sql), -1, &back, NULL), SQLITE_OK);
    assert_int_equal(sqlite3_step(back), SQLITE_ROW);
    assert_int_equal(sqlite3_column_type(back, 0), type);
    if (type == SQLITE_FLOAT) {
        double expected = sqlite3_column_double(row, 0), found = sqlite3_column_double(back, 0);

        assert_memory_equal(&found, &expected, sizeof found);
    } else {
        assert_int_equal(sqlite3_column_bytes(back, 0), sqlite3_column_bytes(row, 0));
        assert_memory_equal(
            sqlite3_column_blob(back, 0), sqlite3_column_blob(row, 0), (size_t)sqlite3_column_bytes(row, 0));
    }
    sqlite3_finalize(back);
    sqlite3_free(sqlite3_str_finish(sql));
    sqlite3_reset(row);
}

static void test_numbers_keep_their_type_and_every_bit(void **state)
{
    static const double reals[] = {
        0.0, 1.0, 0.1, 1.0 / 3, 1e15, 1e23, 9007199254740992.0, DBL_MAX, DBL_MIN, DBL_TRUE_MIN, INFINITY};

    (void)state;
    assert_round_trip(sqlite3_bind_null(row, 1));
    assert_round_trip(sqlite3_bind_int64(row, 1, INT64_MIN));
    assert_round_trip(sqlite3_bind_int64(row, 1, INT64_MAX));
    for (size_t i = 0; i < sizeof reals / sizeof *reals; i++) {
        assert_round_trip(sqlite3_bind_double(row, 1, reals[i]));
        assert_round_trip(sqlite3_bind_double(row, 1, -reals[i]));
    }
    for (int exponent = -1074; exponent < 1023; exponent += 3) {
        assert_round_trip(sqlite3_bind_double(row, 1, ldexp(M_SQRT2, exponent)));
    }
}

/* Short texts of the bytes that quotes, escapes and UTF-8 are made of. */
static void test_no_text_is_mistaken_for_an_escape(void **state)
{
    static const char alphabet[] = {'\0', '\r', '\\', '\'', '0', 'r', 's', '\xc3', '\xa9'};
    const size_t n = sizeof alphabet;

    (void)state;
    for (size_t i = 0; i < n * n * n; i++) {
        const char text[] = {alphabet[i / n / n], alphabet[i / n % n], alphabet[i % n]};

        assert_round_trip(sqlite3_bind_text(row, 1, text, 3, SQLITE_TRANSIENT));
        if (i % n == 0) {
            assert_round_trip(sqlite3_bind_text(row, 1, text, (int)(i / n % 3), SQLITE_TRANSIENT));
        }
    }
}

static void test_blobs_of_any_length(void **state)
{
    static const int lengths[] = {0, 1, 255, 256, 257, 512, 513};
    unsigned char bytes[513];

    (void)state;
    for (size_t i = 0; i < sizeof bytes; i++) {
        bytes[i] = (unsigned char)(i % 257);
    }
    for (size_t i = 0; i < sizeof lengths / sizeof *lengths; i++) {
        assert_round_trip(sqlite3_bind_blob(row, 1, bytes, lengths[i], SQLITE_TRANSIENT));
    }
}

static void test_a_comment_does_not_swallow_the_next_statement(void **state)
{
    sqlite3_str *sql = sqlite3_str_new(db);

    (void)state;
    assert_int_equal(literal_append_statement(sql, "CREATE VIEW a AS SELECT 1 -- line"), SQLITE_OK);
    assert_int_equal(literal_append_statement(sql, "CREATE VIEW b AS SELECT 2 /* open"), SQLITE_OK);
    assert_int_equal(literal_append_statement(sql, "CREATE VIEW c AS SELECT 3"), SQLITE_OK);
    assert_int_equal(literal_append_statement(sql, "CREATE VIEW d AS SELECT 'open"), SQLITE_CORRUPT);
    assert_int_equal(sqlite3_exec(db, sqlite3_str_value(sql), NULL, NULL, NULL), SQLITE_OK);
    assert_int_equal(sqlite3_exec(db, "SELECT * FROM a, b, c", NULL, NULL, NULL), SQLITE_OK);
    sqlite3_free(sqlite3_str_finish(sql));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_numbers_keep_their_type_and_every_bit, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_no_text_is_mistaken_for_an_escape, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_blobs_of_any_length, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_comment_does_not_swallow_the_next_statement, set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
