/* spill: which entries of the in-memory log leave the heap, and when their files go. With either Raft library. */
#include <errno.h>
#include <sys/mman.h>

#include "raft/libraft/inside.h"
#include "raft/storage/spill.h"
#include "tests/unit/lib/logged.h"
#include "tests/unit/lib/raft_state.h"
#if LIBRAFT_COWSQL
#include "raft/cowsql/entries.h"
#endif

#define LEN SPILL_ENTRY_BYTES
#define KEPT (SPILL_KEEP_BYTES / LEN)
#define PER_FILE (LOG_FILE_BYTES / (LEN + BATCH_BLOCK))
#define LAST (KEPT + 8 * PER_FILE)

static struct raft r;
static struct spill spill;
static bool cannot_map;

__typeof__(mmap64) __wrap_mmap64, __real_mmap64;

void *__wrap_mmap64(void *address, size_t n, int protection, int flags, int fd, off64_t offset)
{
    errno = ENOMEM;
    return cannot_map ? MAP_FAILED : __real_mmap64(address, n, protection, flags, fd, offset);
}

#if LIBRAFT_COWSQL
static void memory_init(void)
{
    set_log(&r, (struct raft_log){0});
}

static void memory_add(struct raft_entry entry)
{
    entry.batch = entry.buf.base;
    entries_append(libraft_log(&r), entries_prepare(libraft_log(&r), 1), &entry, 1);
}

static void memory_compact(raft_index index)
{
    entries_compact(libraft_log(&r), index);
}

static void memory_close(void)
{
    entries_close(libraft_log(&r));
}
#else
static struct raft_entry ring[LAST + 1];
static struct raft_entry_ref refs[LAST];

static void memory_init(void)
{
    set_log(&r, (struct raft_log){.entries = ring, .size = LAST + 1, .refs = refs, .refs_size = LAST});
}

static void memory_add(struct raft_entry entry)
{
    refs[r.log.back] = (struct raft_entry_ref){.index = r.log.back + 1, .count = 1};
    ring[r.log.back++] = entry;
}

static void memory_compact(raft_index index)
{
    for (; r.log.offset < index; r.log.offset++, r.log.front++) {
        raft_free(ring[r.log.front].batch != NULL ? ring[r.log.front].batch : ring[r.log.front].buf.base);
    }
}

static void memory_close(void)
{
    memory_compact(inside_last_index(&r));
}
#endif

static int begin(void **state)
{
    int rv = set_up(state);

    r = (struct raft){.last_stored = LAST};
    spill = (struct spill){0};
    cannot_map = false;
    memory_init();
    open_log(0, 0);
    log_spill_to(l, &spill);
    return rv;
}

static int end(void **state)
{
    memory_close();
    spill_deinit(&spill);
    return tear_down(state) != 0 || spill.n_files != 0;
}

static void append_until(raft_index last)
{
    for (raft_index i = inside_last_index(&r) + 1; i <= last; i++) {
        struct raft_entry entry = entry_of(i, 1, LEN);

        append(i, 1, 1, LEN);
        memory_add(entry);
        spill_appended(&spill, i, &entry, 1);
        spill_poll(&spill, &r);
    }
}

/* Also checks the data of every entry. */
static unsigned count_moved(void)
{
    unsigned n = 0;

    for (raft_index i = inside_offset(&r) + 1; i <= inside_last_index(&r); i++) {
        const struct raft_entry *entry = inside_entry(&r, i);
        const uint8_t *data = entry->buf.base;

        assert_true(data[0] == (uint8_t)(i * 31 + 7) && data[LEN - 1] == (uint8_t)(data[0] + LEN - 1));
        n += libraft_is_moved(entry);
    }
    return n;
}

static void old_entries_move_and_files_go_with_their_last_entry(void **state)
{
    (void)state;
    append_until(KEPT);
    assert_int_equal(spill.n_files, 0);
    append_until(LAST);
    assert_int_equal(count_moved(), LAST - KEPT);
    for (raft_index i = 1; i <= LAST - KEPT; i++) {
        memory_compact(i);
        spill_poll(&spill, &r);
        assert_int_equal(spill.n_files, 8 - i / PER_FILE);
        assert_int_equal(count_moved(), LAST - KEPT - i);
    }
}

/* As while no more entries are appended. */
static void poll_often(void)
{
    for (raft_index i = 0; i < LAST; i++) {
        spill_poll(&spill, &r);
    }
}

static void entries_stay_until_they_are_stored(void **state)
{
    (void)state;
    r.last_stored = 3;
    append_until(LAST);
    poll_often();
    assert_int_equal(count_moved(), 3);
    r.last_stored = LAST;
    poll_often();
    assert_int_equal(count_moved(), LAST - KEPT);
}

static void an_entry_that_is_being_sent_stays_readable(void **state)
{
    struct raft_entry loan;

    (void)state;
    append_until(1);
#if LIBRAFT_COWSQL
    entries_lend(libraft_log(&r), 1, &loan, 1);
#else
    loan = ring[0];
    refs[0].count++;
#endif
    append_until(LAST);
    assert_int_equal(((const uint8_t *)loan.buf.base)[0], 31 + 7);
#if LIBRAFT_COWSQL
    entries_return(&loan, 1);
#else
    assert_int_equal(count_moved(), LAST - KEPT - 1);
    refs[0].count--;
#endif
    poll_often();
    assert_int_equal(count_moved(), LAST - KEPT);
}

static void entries_stay_while_their_file_cannot_be_mapped(void **state)
{
    (void)state;
    cannot_map = true;
    append_until(KEPT + PER_FILE);
    assert_int_equal(count_moved(), 0);
    cannot_map = false;
    append_until(LAST);
    assert_int_equal(count_moved(), LAST - KEPT);
}

static void an_entry_is_not_taken_for_the_one_that_it_has_replaced(void **state)
{
    (void)state;
    append(1, 2, 2 * PER_FILE, LEN);
    append_until(LAST);
    assert_int_equal(count_moved(), LAST - KEPT);
}

/* Overwrites whatever file the log may use again. */
static void release_and_go_on(void)
{
    log_release(l, LAST);
    append(LAST + 1, 2, LAST, LEN);
    assert_int_equal(log_tend(l, NULL), DUST_OK);
}

static void a_mapped_file_is_not_used_again(void **state)
{
    (void)state;
    append_until(LAST);
    release_and_go_on();
    assert_int_equal(count_moved(), LAST - KEPT);
}

static void old_entries_are_loaded_without_a_copy(void **state)
{
    (void)state;
    append(1, 1, LAST, LEN);
    log_close(l);
    assert_int_equal(log_open(&l, dir, NULL), DUST_OK);
    log_spill_to(l, &spill);
    assert_int_equal(log_load(l, key, 0, 0, false, &content, NULL), DUST_OK);
    assert_true(content.entries[0].batch != content.entries[0].buf.base);
    assert_true(content.entries[LAST - 1].batch == content.entries[LAST - 1].buf.base);
    start();
    release_and_go_on();
    has(1, LAST, 1, LEN);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(old_entries_move_and_files_go_with_their_last_entry, begin, end),
        cmocka_unit_test_setup_teardown(entries_stay_until_they_are_stored, begin, end),
        cmocka_unit_test_setup_teardown(an_entry_that_is_being_sent_stays_readable, begin, end),
        cmocka_unit_test_setup_teardown(entries_stay_while_their_file_cannot_be_mapped, begin, end),
        cmocka_unit_test_setup_teardown(an_entry_is_not_taken_for_the_one_that_it_has_replaced, begin, end),
        cmocka_unit_test_setup_teardown(a_mapped_file_is_not_used_again, begin, end),
        cmocka_unit_test_setup_teardown(old_entries_are_loaded_without_a_copy, begin, end),
    };

    sem_init(&woken, 0, 0);
    return sodium_init() < 0 ? 1 : cmocka_run_group_tests_name("spill", tests, NULL, NULL);
}
