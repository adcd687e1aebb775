/* raft/net/http_url: the URL that another member publishes. */
#include "raft/net/http_url.h"
#include "tests/fuzz/fuzz.h"

static void check_accepted(const uint8_t *data, size_t size)
{
    check(size > 7 && size < HTTP_URL_MAX);
    check(memcmp(data, "http://", 7) == 0 || memcmp(data, "https://", 8) == 0);
    for (size_t i = 0; i < size; i++) {
        check(data[i] > ' ' && data[i] < 0x7f && strchr("\"<>\\@?#", data[i]) == NULL);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t *copy = exact_copy(data, size);

    if (http_url_is_valid((const char *)copy, size)) {
        check_accepted(copy, size);
    }
    free(copy);
    return 0;
}
