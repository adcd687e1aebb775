/* pagecache: what it gives is the page that was asked for, and only to who has looked at app.db lately. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <pthread.h>
#include <string.h>

#include "vfs/disk/pagecache.h"
#include "vfs/format/page_sum.h"

#define PAGE_MAX 65536u
#define NOW 1000000u
#define RACERS 4u
#define RACES 20000u

static struct pagecache cache;
static struct pagecache_user user, other;
static uint32_t size;
static atomic_uint wrong;

static int set_up(void **state)
{
    (void)state;
    size = 4096;
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    pagecache_user_deinit(&user);
    pagecache_user_deinit(&other);
    pagecache_deinit(&cache);
    return 0;
}

/* Read a page that app.db has filled with this byte, as a connection does. True: the cache had it. */
static bool is_hit(struct pagecache_user *u, uint32_t pgno, uint8_t byte, uint64_t now_ms)
{
    uint8_t page[PAGE_MAX], got[PAGE_MAX];
    struct pagecache_key key = {.pgno = pgno, .size_bytes = size, .now_ms = now_ms};

    key.sum = page_sum(memset(page, byte, size), size);
    if (pagecache_read(&cache, u, &key, got)) {
        wrong += memcmp(got, page, size) != 0;
        return true;
    }
    pagecache_note(&cache, u, &key, page);
    return false;
}

static void read_until_kept(uint32_t pgno, uint8_t byte)
{
    assert_false(is_hit(&user, pgno, byte, NOW));
    assert_false(is_hit(&user, pgno, byte, NOW));
    assert_true(is_hit(&user, pgno, byte, NOW));
    assert_int_equal(wrong, 0);
}

static void pages_of_any_size_are_kept_in_any_place(void **state)
{
    for (size = 512; size <= PAGE_MAX; size *= 2) {
        read_until_kept(1, 'a');
        read_until_kept(PAGECACHE_PLACES - 1, 'b');
        read_until_kept(UINT32_MAX - 1, 'c');
        assert_true(is_hit(&user, 1, 'a', NOW));
        tear_down(state);
    }
}

static void a_page_that_has_changed_is_not_given(void **state)
{
    (void)state;
    read_until_kept(5, 'a');
    read_until_kept(5, 'b');
}

static void each_connection_looks_at_the_file_first_and_now_and_then(void **state)
{
    unsigned looks = 0;

    (void)state;
    read_until_kept(5, 'a');
    assert_false(is_hit(&other, 5, 'a', NOW));
    assert_true(is_hit(&other, 5, 'a', NOW));
    for (unsigned ms = 1; ms <= 10 * PAGECACHE_TRUST_MS; ms++) {
        looks += !is_hit(&other, 5, 'a', NOW + ms);
    }
    assert_int_equal(looks, 10);
}

static void a_scan_of_much_more_than_it_holds_takes_no_place(void **state)
{
    (void)state;
    read_until_kept(5, 'a');
    for (unsigned i = 0; i < 9; i++) {
        assert_false(is_hit(&other, 5 + (1 + i % 3) * PAGECACHE_PLACES, (uint8_t)(i % 3), NOW));
    }
    assert_true(is_hit(&user, 5, 'a', NOW));
}

static void what_has_not_its_checksum_is_not_given(void **state)
{
    uint8_t page[4096] = {0}, got[4096];
    struct pagecache_key key = {.pgno = 5, .size_bytes = sizeof page, .now_ms = NOW};
    const uint64_t sums[] = {0, page_sum(page, sizeof page) + 1}; /* none is known; a checkpoint came between sum and page */

    (void)state;
    for (unsigned i = 0; i < 6; i++) {
        key.sum = sums[i / 3];
        assert_false(pagecache_read(&cache, &user, &key, got));
        pagecache_note(&cache, &user, &key, page);
    }
}

static void *race(void *hits)
{
    static atomic_uint numbers;
    struct pagecache_user own = {0};
    unsigned number = numbers++;

    for (unsigned i = 0; i < RACES; i++) {
        *(atomic_uint *)hits += is_hit(&own, 5 + number * PAGECACHE_PLACES, (uint8_t)(number * 2 + i / 5 % 2), NOW);
    }
    pagecache_user_deinit(&own);
    return NULL;
}

static void threads_that_contend_for_a_place_get_their_own_pages(void **state)
{
    pthread_t threads[RACERS];
    atomic_uint hits = 0;

    (void)state;
    for (unsigned i = 0; i < RACERS; i++) {
        assert_int_equal(pthread_create(&threads[i], NULL, race, &hits), 0);
    }
    for (unsigned i = 0; i < RACERS; i++) {
        pthread_join(threads[i], NULL);
    }
    assert_int_not_equal(hits, 0);
    assert_int_equal(wrong, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(pages_of_any_size_are_kept_in_any_place, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_page_that_has_changed_is_not_given, set_up, tear_down),
        cmocka_unit_test_setup_teardown(each_connection_looks_at_the_file_first_and_now_and_then, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_scan_of_much_more_than_it_holds_takes_no_place, set_up, tear_down),
        cmocka_unit_test_setup_teardown(what_has_not_its_checksum_is_not_given, set_up, tear_down),
        cmocka_unit_test_setup_teardown(threads_that_contend_for_a_place_get_their_own_pages, set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
