/* spill: which entries of the in-memory log leave the heap, and when their files go. With either Raft library. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>

#include "raft/libraft/inside.h"
#include "raft/storage/spill.h"
#include "tests/unit/lib/raft_state.h"
#if LIBRAFT_COWSQL
#include "raft/cowsql/entries.h"
#endif

#define LEN SPILL_ENTRY_BYTES
#define KEPT (SPILL_KEEP_BYTES / LEN)
#define PER_FILE (SCRATCH_EXTENT_BYTES / LEN)
#define LAST (KEPT + 2 * PER_FILE)

static struct raft r;
static struct spill spill;
static uint64_t free_bytes;

__typeof__(statvfs64) __wrap_statvfs64;

int __wrap_statvfs64(const char *path, struct statvfs64 *out)
{
    (void)path;
    *out = (struct statvfs64){.f_frsize = 1, .f_blocks = UINT64_MAX, .f_bavail = free_bytes};
    return 0;
}

#if LIBRAFT_COWSQL
static void log_init(void)
{
    set_log(&r, (struct raft_log){0});
}

static void log_add(struct raft_entry entry)
{
    entry.batch = entry.buf.base;
    entries_append(libraft_log(&r), entries_prepare(libraft_log(&r), 1), &entry, 1);
}

static void log_compact(raft_index index)
{
    entries_compact(libraft_log(&r), index);
}

static void log_close(void)
{
    entries_close(libraft_log(&r));
}
#else
static struct raft_entry ring[LAST + 1];
static struct raft_entry_ref refs[LAST];

static void log_init(void)
{
    set_log(&r, (struct raft_log){.entries = ring, .size = LAST + 1, .refs = refs, .refs_size = LAST});
}

static void log_add(struct raft_entry entry)
{
    refs[r.log.back] = (struct raft_entry_ref){.index = r.log.back + 1, .count = 1};
    ring[r.log.back++] = entry;
}

static void log_compact(raft_index index)
{
    for (; r.log.offset < index; r.log.offset++, r.log.front++) {
        raft_free(ring[r.log.front].batch != NULL ? ring[r.log.front].batch : ring[r.log.front].buf.base);
    }
}

static void log_close(void)
{
    log_compact(inside_last_index(&r));
}
#endif

static int set_up(void **state)
{
    (void)state;
    r = (struct raft){.last_stored = LAST};
    spill = (struct spill){.dir = "/tmp"};
    free_bytes = UINT64_MAX;
    log_init();
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    log_close();
    spill_deinit(&spill);
    return spill.n_files != 0;
}

static void append_until(raft_index last)
{
    for (raft_index i = inside_last_index(&r) + 1; i <= last; i++) {
        struct raft_entry entry = {
            .term = 1, .type = RAFT_COMMAND, .buf = {memset(raft_malloc(LEN), (int)i, LEN), LEN}};

        log_add(entry);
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

        assert_true(data[0] == (uint8_t)i && data[LEN - 1] == (uint8_t)i);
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
        log_compact(i);
        spill_poll(&spill, &r);
        assert_int_equal(spill.n_files, 2 - i / PER_FILE);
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
    assert_int_equal(((const uint8_t *)loan.buf.base)[LEN - 1], 1);
#if LIBRAFT_COWSQL
    entries_return(&loan, 1);
#else
    assert_int_equal(count_moved(), LAST - KEPT - 1);
    refs[0].count--;
#endif
    poll_often();
    assert_int_equal(count_moved(), LAST - KEPT);
}

static void the_last_disk_space_is_left_to_the_log(void **state)
{
    (void)state;
    free_bytes = 4 * SCRATCH_EXTENT_BYTES;
    append_until(KEPT + PER_FILE);
    assert_int_equal(count_moved(), 0);
    free_bytes = UINT64_MAX;
    append_until(LAST);
    assert_in_range(count_moved(), LAST - KEPT - KEPT / 8, LAST - KEPT); /* the log is not searched after each entry */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(old_entries_move_and_files_go_with_their_last_entry, set_up, tear_down),
        cmocka_unit_test_setup_teardown(entries_stay_until_they_are_stored, set_up, tear_down),
        cmocka_unit_test_setup_teardown(an_entry_that_is_being_sent_stays_readable, set_up, tear_down),
        cmocka_unit_test_setup_teardown(the_last_disk_space_is_left_to_the_log, set_up, tear_down),
    };

    return cmocka_run_group_tests_name("spill", tests, NULL, NULL);
}
