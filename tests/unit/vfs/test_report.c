/* report: what is kept of what went wrong, and what the host is told. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>
#include <string.h>

#include "vfs/util/log_pieces.h"
#include "vfs/util/report.h"

static char logged[ERR_TEXT_MAX];
static int n_logged;

static void on_log(void *ctx, int code, const char *text)
{
    (void)code;
    assert_ptr_equal(ctx, &n_logged);
    n_logged++;
    strcpy(logged, text);
}

static void test_the_newest_comes_first_and_the_oldest_go(void **state)
{
    struct report_line lines[REPORT_KEPT];
    struct report r = {0};

    (void)state;
    report_init(&r);
    r.log = on_log;
    r.log_ctx = &n_logged;
    n_logged = 0;
    assert_int_equal(report_last(&r, lines, REPORT_KEPT), 0);
    for (int i = 0; i < REPORT_KEPT + 5; i++) {
        report(&r, DUST_IO, "number %d", i);
    }
    assert_int_equal(n_logged, REPORT_KEPT + 5);
    assert_string_equal(logged, "number 20");
    assert_int_equal(report_last(&r, lines, REPORT_KEPT), REPORT_KEPT);
    assert_string_equal(lines[0].text, "number 20");
    assert_string_equal(lines[REPORT_KEPT - 1].text, "number 5");
    assert_int_equal(report_last(&r, lines, 2), 2);
    assert_int_equal(lines[1].code, DUST_IO);
    report_deinit(&r);
}

static void test_the_same_line_is_not_repeated(void **state)
{
    struct report_line lines[REPORT_KEPT];
    struct report r = {0};
    struct err e;

    (void)state;
    report_init(&r);
    err_set(&e, DUST_IO, "the disk has a hiccup");
    for (int i = 0; i < 3; i++) {
        report_err(&r, &e);
    }
    report(&r, DUST_OK, "the disk is well");
    report_err(&r, &e);
    assert_int_equal(report_last(&r, lines, REPORT_KEPT), 3);
    assert_string_equal(lines[1].text, "the disk is well");
    report_deinit(&r);
}

static void test_a_long_line_is_cut(void **state)
{
    struct report_line lines[1];
    struct report r = {0};
    char text[3 * ERR_TEXT_MAX];

    (void)state;
    report_init(&r);
    memset(text, 'x', sizeof text - 1);
    text[sizeof text - 1] = '\0';
    report(&r, DUST_OK, "%s", text);
    assert_int_equal(report_last(&r, lines, 1), 1);
    assert_true(strlen(lines[0].text) < ERR_TEXT_MAX && strlen(lines[0].text) > ERR_TEXT_MAX / 2);
    report_deinit(&r);
}

static void test_long_paths_leave_room_for_the_cause_and_the_remedy(void **state)
{
    char path[1001] = "";
    struct err e;

    (void)state;
    for (int i = 0; i < 500; i++) {
        strcat(path, "\xc3\xa9");
    }
    err_set(&e, DUST_IO, "cannot open /%s/a.db, which is gone. Delete /%s/a.db-dust", path, path);
    err_add(&e, " and /%s/b, and join again", path);
    assert_non_null(strstr(e.text, "/a.db, which is gone. Delete /"));
    assert_non_null(strstr(e.text, "/a.db-dust and /"));
    assert_non_null(strstr(e.text, "/b, and join again"));
    assert_null(strchr(e.text, '?'));

    err_set(&e, DUST_IO, "the cause");
    for (int i = 0; i < 200; i++) {
        err_add(&e, " and more");
    }
    err_add(&e, ". The remedy");
    assert_int_equal(strncmp(e.text, "the cause and more", 18), 0);
    assert_string_equal(strrchr(e.text, '.'), ". The remedy");
}

/* As sqlite3_log, with a callback that joins the pieces. */
static __attribute__((format(printf, 2, 3))) void short_log(int code, const char *format, ...)
{
    static struct log_line line;
    const char *whole;
    char piece[210];
    va_list ap;

    (void)code;
    va_start(ap, format);
    assert_true(vsnprintf(piece, sizeof piece, format, ap) < (int)sizeof piece);
    va_end(ap);
    text_mend(piece);
    whole = log_join_pieces(piece, &line);
    if (whole != NULL) {
        n_logged++;
        strcpy(logged, whole + strlen("dust: "));
    }
}

static void test_a_line_of_any_length_passes_through_sqlites_log(void **state)
{
    static const char *const words[] = {"x", "some words ", "\xe2\x82\xac", LOG_MORE "."};

    (void)state;
    for (size_t i = 0; i < sizeof words / sizeof words[0]; i++) {
        for (char text[ERR_TEXT_MAX] = ""; strlen(text) + strlen(words[i]) < sizeof text; strcat(text, words[i])) {
            n_logged = 0;
            log_in_pieces(short_log, 0, text);
            assert_int_equal(n_logged, 1);
            assert_string_equal(logged, text);
        }
    }
    log_in_pieces(short_log, 0, "it ends with " LOG_MORE);
    assert_string_equal(logged, "it ends with " LOG_MORE " ");
}

static void test_what_is_kept_is_utf8(void **state)
{
    static const struct {
        const char *text, *mended;
    } texts[] = {
        {"plain, \xc3\xa9, \xe2\x82\xac, \xf0\x9f\x98\x80", "plain, \xc3\xa9, \xe2\x82\xac, \xf0\x9f\x98\x80"},
        {"latin \xe9t\xe9", "latin ?t?"},
        {"cut \xf0\x9f\x98", "cut ???"},
        {"cut \xe2\x82, and on", "cut ??, and on"},
        {"\xc0\x80 \xed\xa0\x80 \xf4\x90\x80\x80 \x80", "?? ??? ???? ?"},
    };
    struct report_line line;
    struct report r = {0};

    (void)state;
    report_init(&r);
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        report(&r, DUST_OK, "%s", texts[i].text);
        assert_int_equal(report_last(&r, &line, 1), 1);
        assert_string_equal(line.text, texts[i].mended);
    }
    report_deinit(&r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_newest_comes_first_and_the_oldest_go),
        cmocka_unit_test(test_the_same_line_is_not_repeated),
        cmocka_unit_test(test_a_long_line_is_cut),
        cmocka_unit_test(test_long_paths_leave_room_for_the_cause_and_the_remedy),
        cmocka_unit_test(test_a_line_of_any_length_passes_through_sqlites_log),
        cmocka_unit_test(test_what_is_kept_is_utf8),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
