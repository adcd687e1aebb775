/* tools/dust/archive/format/object, object_decode. The input is a byte of flags and an object.
 *
 *     1  the reader has a key
 *     2  the lengths, hashes and name are put right first, as by somebody who has the key
 *     4  the input is a body instead, which is encoded, decoded, and then changed in one bit */
#include "tests/fuzz/fuzz.h"
#include "tools/dust/archive/format/object.h"

#define NAME "0001/log/00000000000000000001"

static void put_right(const struct codec *c, uint8_t *p, size_t size)
{
    size_t stored = size - OBJECT_HEADER_SIZE;

    le_put(p, le_get((const uint8_t *)"dustarch", 8), 8);
    le_put(p + 24, stored, 4);
    memcpy(p + 208, NAME, sizeof NAME);
    memcpy(p + 304, c->keys[0].id, 8);
    crypto_generichash(p + 336, 32, p + OBJECT_HEADER_SIZE, stored, NULL, 0);
    crypto_generichash(p + 368, 32, p, 368, c->keys[0].mac, 32);
    blake(p + 400, p, 400);
}

static int decode(struct codec *c, const uint8_t *data, size_t size, bool is_put_right, struct buffer *body)
{
    struct buffer stored = {exact_copy(data, size), size, size};
    struct header h;
    struct err e;
    int rv;

    if (is_put_right && size >= OBJECT_HEADER_SIZE) {
        put_right(c, stored.data, size);
    }
    err_clear(&e);
    rv = object_decode(c, NAME, &stored, &h, body, &e);
    check_err(&e, rv);
    check(rv == DUST_OK || rv == DUST_CORRUPT || rv == DUST_REFUSED || rv == DUST_VERSION);
    check(body->len <= (rv == DUST_OK ? OBJECT_BODY_MAX : 0));
    free(stored.data);
    return rv;
}

static void round_trip(struct codec *c, struct input *in, struct buffer *body)
{
    uint64_t bit = input_number(in, 2);
    const struct header h = {.kind = OBJECT_LOG, .to = {.at = {.index = 1}}};
    const struct buffer given = {(uint8_t *)in->p, in->left, in->left};
    struct buffer stored = {.data = NULL};

    check(object_encode(c, NAME, &h, &given, &stored, NULL) == DUST_OK);
    check(decode(c, stored.data, stored.len, false, body) == DUST_OK);
    check(body->len == given.len && (given.len == 0 || memcmp(body->data, given.data, given.len) == 0));
    stored.data[bit / 8 % stored.len] ^= (uint8_t)(1 << bit % 8);
    check(decode(c, stored.data, stored.len, false, body) == DUST_CORRUPT);
    buffer_free(&stored);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct codec codecs[2];
    static struct buffer body;
    struct input in = {data, size};
    unsigned flags = (unsigned)input_number(&in, 1);

    if (codecs[1].n_keys == 0) {
        struct keys keys = {.n = 1};

        check(sodium_init() >= 0);
        memcpy(keys.key[0].secret, FUZZ_KEY, KEY_BYTES);
        codec_init(&codecs[1], &keys);
    }
    if ((flags & 4) != 0) {
        round_trip(&codecs[flags & 1], &in, &body);
    } else {
        decode(&codecs[flags & 1], in.p, in.left, (flags & 2) != 0, &body);
    }
    return 0;
}
