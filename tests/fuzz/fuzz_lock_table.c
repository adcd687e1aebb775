/* vfs/format/lock_table: the named locks in an entry or a snapshot. The input is the table, whole. */
#include "tests/fuzz/fuzz.h"
#include "vfs/format/lock_table.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t *copy = exact_copy(data, size), again[LOCK_TABLE_BYTES_MAX];
    struct lock_table t;

    memset(&t, 0x5a, sizeof t);
    if (lock_table_decode(copy, size, &t)) {
        check(t.n <= LOCKS_MAX && lock_table_encode(&t, again) == size && memcmp(again, copy, size) == 0);
        for (const struct lock_row *row = t.rows; row < t.rows + t.n; row++) {
            check(lock_name_is_valid(row->name) && row->state <= LOCK_PAUSED);
            check(lock_table_find(&t, row->name) != NULL);
        }
        check(!lock_table_decode(copy, size - 1, &t));
    }
    check(t.n == 0);
    free(copy);
    return 0;
}
