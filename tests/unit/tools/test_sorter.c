/* sorter: in memory, through a temporary file, and when that file fails. */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include <cmocka.h>

#include "tools/dust/changes/rows/sorter.h"

#define RUN ((size_t)300) /* more items than are read from the file at once */
#define PRIME 7919u

/* Every word decides the order of some pairs. */
static struct sort_item item_at(uint64_t place)
{
    return (struct sort_item){{place / 512 << 58, place / 64 % 8, place / 8 % 8, place % 8}};
}

static int add_shuffled(struct sorter *s, size_t n, struct err *e)
{
    int rv = DUST_OK;

    for (size_t i = 0; rv == DUST_OK && i < n; i++) {
        struct sort_item item = item_at(i * PRIME % n);

        rv = sorter_add(s, &item, e);
        assert_true(s->items.len <= RUN * sizeof item);
    }
    return rv;
}

static void check_sorts(struct sorter *s, size_t n)
{
    struct sort_item item;

    assert_int_equal(add_shuffled(s, n, NULL), DUST_OK);
    assert_int_equal(sorter_sort(s, NULL), DUST_OK);
    assert_int_equal(s->has_file, n >= RUN);
    for (size_t i = 0; i < n; i++) {
        struct sort_item expected = item_at(i);

        assert_int_equal(sorter_next(s, &item, NULL), DUST_OK);
        assert_memory_equal(&item, &expected, sizeof item);
    }
    assert_int_equal(sorter_next(s, &item, NULL), DUST_NOTFOUND);
    sorter_clear(s);
}

static void test_any_number_of_items_is_sorted_and_no_file_is_left(void **state)
{
    static const size_t counts[] = {0, 1, RUN - 1, RUN, RUN + 1, 2 * RUN, RUN + 128, 67 * RUN + 5, 2};
    char dir[] = "/tmp/dust-sorter-XXXXXX";
    struct sorter s = {.dir = mkdtemp(dir), .run_max = RUN};

    (void)state;
    assert_non_null(s.dir);
    for (size_t i = 0; i < sizeof counts / sizeof *counts; i++) {
        check_sorts(&s, counts[i]);
    }
    assert_int_equal(rmdir(dir), 0);
}

static void test_a_missing_folder_matters_only_for_many_items(void **state)
{
    struct sorter s = {.dir = "/nonexistent/folder", .run_max = RUN};
    struct err e;

    (void)state;
    assert_int_not_equal(add_shuffled(&s, RUN, &e), DUST_OK);
    assert_non_null(strstr(e.text, "/nonexistent/folder"));
    sorter_clear(&s);
    check_sorts(&s, RUN - 1);
}

/* The file is full within a run, or within the rest that sorter_sort writes. */
static void test_a_full_folder_is_an_error(void **state)
{
    struct sorter s = {.dir = "/tmp", .run_max = RUN};
    struct rlimit usual;

    (void)state;
    signal(SIGXFSZ, SIG_IGN);
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &usual), 0);
    for (size_t room = RUN + 10; room < 3 * RUN; room += RUN) {
        struct err e;
        int rv;

        assert_int_equal(setrlimit(RLIMIT_FSIZE, &(struct rlimit){room * sizeof(struct sort_item), usual.rlim_max}), 0);
        rv = add_shuffled(&s, 2 * RUN + 20, &e);
        rv = rv == DUST_OK ? sorter_sort(&s, &e) : rv;
        assert_int_equal(setrlimit(RLIMIT_FSIZE, &usual), 0);
        assert_int_equal(rv, DUST_IO);
        assert_non_null(strstr(e.text, "temporary file in /tmp"));
        sorter_clear(&s);
        check_sorts(&s, 2 * RUN + 20);
    }
}

static void test_a_failing_read_is_not_taken_for_the_end(void **state)
{
    struct sorter s = {.dir = "/tmp", .run_max = RUN};
    struct sort_item item;
    struct err e;
    int rv;

    (void)state;
    assert_int_equal(add_shuffled(&s, 3 * RUN, &e), DUST_OK);
    assert_int_equal(sorter_sort(&s, &e), DUST_OK);
    assert_int_equal(ftruncate(s.fd, 0), 0);
    do {
        rv = sorter_next(&s, &item, &e);
    } while (rv == DUST_OK);
    assert_int_equal(rv, DUST_IO);
    sorter_clear(&s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_any_number_of_items_is_sorted_and_no_file_is_left),
        cmocka_unit_test(test_a_missing_folder_matters_only_for_many_items),
        cmocka_unit_test(test_a_full_folder_is_an_error),
        cmocka_unit_test(test_a_failing_read_is_not_taken_for_the_end),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
