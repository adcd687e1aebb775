/* The view: the set of blocks against a plain array, and the bytes that a lock covers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tools/dust/run/view/block_set.h"
#include "tools/dust/run/view/sqlite_file.h"

#define END 260U

static void assert_equals(const struct block_set *s, const bool members[END])
{
    uint64_t count = 0, next = END;

    for (uint64_t i = END; i-- > 0;) {
        next = members[i] ? i : next;
        count += members[i];
        assert_int_equal(block_set_has(s, i), members[i]);
        assert_int_equal(block_set_next(s, i, END), next);
        assert_int_equal(block_set_next(s, i, i + 1), members[i] ? i : i + 1);
    }
    assert_int_equal(s->count, count);
}

static void test_ranges_at_the_edges_of_words(void **state)
{
    static const uint64_t edges[] = {0, 1, 63, 64, 65, 127, 128, 129, 256};
    const size_t n = sizeof edges / sizeof *edges;

    (void)state;
    for (size_t i = 0; i < n * n; i++) {
        uint64_t first = edges[i / n], end = edges[i % n];
        struct block_set s = {.words = NULL};
        bool members[END];

        if (first > end) {
            continue;
        }
        assert_true(block_set_add(&s, 62, 66) && block_set_add(&s, first, end));
        for (uint64_t k = 0; k < END; k++) {
            members[k] = (k >= 62 && k < 66) || (k >= first && k < end);
        }
        assert_equals(&s, members);
        block_set_remove(&s, first, end);
        for (uint64_t k = first; k < end; k++) {
            members[k] = false;
        }
        assert_equals(&s, members);
        block_set_free(&s);
    }
}

static void test_numbers_beyond_the_bitmap_are_no_members(void **state)
{
    struct block_set s = {.words = NULL};

    (void)state;
    assert_true(block_set_add(&s, 5, 7));
    assert_false(block_set_has(&s, UINT64_MAX));
    block_set_remove(&s, 6, UINT64_MAX);
    assert_int_equal(block_set_next(&s, 0, UINT64_MAX), 5);
    assert_int_equal(block_set_next(&s, 6, UINT64_MAX), UINT64_MAX);
    block_set_free(&s);
    assert_false(block_set_has(&s, 5));
}

static void test_a_lock_without_a_length_has_no_end(void **state)
{
    const struct flock reserved = {.l_start = LOCK_BYTE_RESERVED, .l_len = 1}, rest = {.l_start = LOCK_BYTE_RESERVED};

    (void)state;
    assert_true(lock_covers(&reserved, LOCK_BYTE_RESERVED));
    assert_false(lock_covers(&reserved, LOCK_BYTE_SHARED));
    assert_true(lock_covers(&rest, LOCK_BYTE_SHARED));
    assert_false(lock_covers(&rest, LOCK_BYTE_PENDING));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_ranges_at_the_edges_of_words),
        cmocka_unit_test(test_numbers_beyond_the_bitmap_are_no_members),
        cmocka_unit_test(test_a_lock_without_a_length_has_no_end),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
