/* The format, little-endian:
 *     0   8  id
 *     8   8  importer
 *    16  24  head, and its index
 *    40  24  first version, and its index
 *    64   4  page size
 *    68   4  number of pages
 *    72   1  bytes of the name, and the name */
#include "raft/storage/listing.h"

#include <string.h>

#include "vfs/util/bytes.h"

#define OFF_NAME_LENGTH 72

size_t listing_size(const struct listing *l)
{
    return LISTING_FIXED_BYTES + strlen(l->name);
}

void listing_write(const struct listing *l, uint8_t *out)
{
    put64(out, l->id);
    put64(out + 8, l->importer);
    memcpy(out + 16, l->head.b, 16);
    put64(out + 32, l->index);
    memcpy(out + 40, l->born.b, 16);
    put64(out + 56, l->born_index);
    put32(out + 64, l->page_size);
    put32(out + 68, l->n_pages);
    out[OFF_NAME_LENGTH] = (uint8_t)strlen(l->name);
    memcpy(out + LISTING_FIXED_BYTES, l->name, out[OFF_NAME_LENGTH]);
}

static bool has_valid_size(const struct listing *l)
{
    if (vid_none(&l->born)) {
        return l->page_size == 0 && l->n_pages == 0;
    }
    return l->page_size >= 512 && l->page_size <= 65536 && (l->page_size & (l->page_size - 1)) == 0 && l->n_pages != 0;
}

/* Decodes the listing at *at and moves *at past it, if its name and its sizes are valid. */
bool listing_read(const uint8_t *bytes, size_t len, size_t *at, struct listing *out)
{
    const uint8_t *p = len - *at >= LISTING_FIXED_BYTES ? bytes + *at : NULL;

    if (p == NULL || p[OFF_NAME_LENGTH] > len - *at - LISTING_FIXED_BYTES ||
        database_name_check((const char *)p + LISTING_FIXED_BYTES, p[OFF_NAME_LENGTH], NULL) != DUST_OK) {
        return false;
    }
    *out = (struct listing){.id = get64(p),
        .importer = get64(p + 8),
        .index = get64(p + 32),
        .born_index = get64(p + 56),
        .page_size = get32(p + 64),
        .n_pages = get32(p + 68)};
    memcpy(out->head.b, p + 16, 16);
    memcpy(out->born.b, p + 40, 16);
    memcpy(out->name, p + LISTING_FIXED_BYTES, p[OFF_NAME_LENGTH]);
    if (!has_valid_size(out)) {
        return false;
    }
    *at += LISTING_FIXED_BYTES + p[OFF_NAME_LENGTH];
    return true;
}

bool listings_are_valid(const uint8_t *bytes, size_t len)
{
    struct listing l;
    uint64_t before = 0;
    size_t at = 0;

    for (unsigned count = 0; at < len; count++) {
        if (count == DATABASES_MAX || !listing_read(bytes, len, &at, &l) || l.id <= before) {
            return false;
        }
        before = l.id;
    }
    return true;
}
