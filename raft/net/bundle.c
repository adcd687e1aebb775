#include "raft/net/bundle.h"

#include <endian.h>
#include <stdint.h>
#include <string.h>

#define MAGIC "many"

bool bundle_is(const void *data, size_t len)
{
    return len >= BUNDLE_HEAD && memcmp(data, MAGIC, BUNDLE_HEAD) == 0;
}

void *bundle_begin(void *out)
{
    memcpy(out, MAGIC, BUNDLE_HEAD);
    return (uint8_t *)out + BUNDLE_HEAD;
}

void *bundle_put(void *out, const void *message, size_t len)
{
    uint32_t n = htole32((uint32_t)len);

    memcpy(out, &n, sizeof n);
    memcpy((uint8_t *)out + BUNDLE_PIECE_HEAD, message, len);
    return (uint8_t *)out + BUNDLE_PIECE_HEAD + len;
}

void *bundle_next(void *data, size_t len, size_t *at, size_t *n)
{
    size_t from = *at != 0 ? *at : BUNDLE_HEAD;
    uint32_t size;

    if (from > len || len - from < BUNDLE_PIECE_HEAD) {
        return NULL;
    }
    memcpy(&size, (uint8_t *)data + from, sizeof size);
    *n = le32toh(size);
    from += BUNDLE_PIECE_HEAD;
    if (*n > len - from) {
        return NULL;
    }
    *at = from + *n;
    return (uint8_t *)data + from;
}
