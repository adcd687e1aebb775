/* raft/bundle: several messages in one.
 *
 * The first byte of the input: bit 0: it is one by its head, else the rest is what came, as it is. What is taken out is
 * what the format says, one behind the other, and put together again the same. */
#include "raft/net/bundle.h"
#include "tests/fuzz/fuzz.h"

static void take_out(uint8_t *data, size_t len)
{
    uint8_t *again = must_alloc(len), *end = bundle_begin(again), *message;
    size_t at = 0, n = 0, expected = BUNDLE_HEAD;

    while ((message = bundle_next(data, len, &at, &n)) != NULL) {
        check(n == le_get(data + expected, BUNDLE_PIECE_HEAD));
        check(message == data + expected + BUNDLE_PIECE_HEAD);
        expected += BUNDLE_PIECE_HEAD + n;
        check(at == expected && at <= len);
        end = bundle_put(end, message, n);
    }
    check(len - expected < BUNDLE_PIECE_HEAD ||
          le_get(data + expected, BUNDLE_PIECE_HEAD) > len - expected - BUNDLE_PIECE_HEAD);
    check((size_t)(end - again) == expected && memcmp(again, data, expected) == 0);
    free(again);
}

int LLVMFuzzerTestOneInput(const uint8_t *input, size_t size)
{
    uint8_t *data;
    size_t len;

    if (size == 0) {
        return 0;
    }
    len = size - 1;
    data = exact_copy(input + 1, len);
    if ((input[0] & 1) != 0 && len >= BUNDLE_HEAD) {
        bundle_begin(data);
    }
    if (bundle_is(data, len)) {
        take_out(data, len);
    }
    free(data);
    return 0;
}
