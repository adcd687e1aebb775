/* raft/descriptor: snapshots. The input is the descriptor, whole. */
#include "raft/storage/descriptor.h"
#include "raft/storage/listing.h"
#include "tests/fuzz/fuzz.h"

/* Returns the bytes before the padding. */
static size_t check_parts(const struct descriptor *d, const uint8_t *bytes, size_t size)
{
    size_t used = le_get(bytes + 4, 4) == 1 ? DESCRIPTOR_SIZE : DESCRIPTOR_SIZE + 4 + d->locks_len;

    check(d->locks_len == 0 || (d->locks == bytes + DESCRIPTOR_SIZE + 4 && d->locks_len < size));
    check(d->has_catalog == (le_get(bytes + 4, 4) >= 3) && d->has_renames == (le_get(bytes + 4, 4) == 4));
    if (d->has_catalog) {
        check(d->listings == bytes + used + 4 && d->listings_len < size);
        used += 4 + d->listings_len;
    }
    check(used <= size && size - used < 8 && (d->has_catalog || d->listings_len == 0));
    check(listings_are_valid(d->listings, d->listings_len));
    return used;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t *copy = exact_copy(data, size), *again = must_alloc(size + 1);
    struct descriptor d;
    int rv;

    memset(&d, 0x5a, sizeof d);
    rv = descriptor_read(copy, size, &d);
    if (rv == DUST_OK) {
        check(size == descriptor_size(&d) && memcmp(copy, "dsnp", 4) == 0);
        check(
            d.index == le_get(copy + 8, 8) && d.page_size == le_get(copy + 16, 4) && d.n_pages == le_get(copy + 20, 4));
        descriptor_write(&d, again);
        check(memcmp(again, copy, check_parts(&d, copy, size)) == 0);
    } else {
        check(rv == DUST_VERSION ? size >= DESCRIPTOR_SIZE && le_get(copy + 4, 4) - 1 > 2 : rv == DUST_CORRUPT);
        check(all_are(&d, 0x5a, sizeof d));
    }
    free(again);
    free(copy);
    return 0;
}
