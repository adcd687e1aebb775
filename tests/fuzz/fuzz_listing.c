/* raft/listing: the input is the added databases of a snapshot. Each listing that is read has a safe name and possible
 * sizes, and is written the same. The whole is valid only if it is read to its end, with ascending ids. */
#include "raft/storage/listing.h"
#include "tests/fuzz/fuzz.h"

static void check_listing(const struct listing *l, const uint8_t *bytes, size_t len)
{
    uint8_t *again = must_alloc(len);

    check(memchr(l->name, '\0', sizeof l->name) != NULL);
    check(database_name_check(l->name, strlen(l->name), NULL) == DUST_OK);
    if (vid_none(&l->born)) {
        check(l->page_size == 0 && l->n_pages == 0);
    } else {
        check(__builtin_popcount(l->page_size) == 1 && l->page_size >= 512 && l->page_size <= 65536 && l->n_pages != 0);
    }
    check(l->id == le_get(bytes, 8) && listing_size(l) == len);
    listing_write(l, again);
    check(memcmp(again, bytes, len) == 0);
    free(again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t *bytes = exact_copy(data, size);
    size_t at = 0, start = 0, count = 0;
    uint64_t before = 0;
    bool ascends = true;
    struct listing l;

    for (; listing_read(bytes, size, &at, &l); start = at, count++) {
        check(at > start && at <= size);
        check_listing(&l, bytes + start, at - start);
        ascends = ascends && l.id > before;
        before = l.id;
    }
    check(at == start);
    check(listings_are_valid(bytes, size) == (at == size && ascends && count <= DATABASES_MAX));
    free(bytes);
    return 0;
}
