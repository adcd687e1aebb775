/* raft/net/http_url: the message that announces a member's HTTP server. The input is the note's data. */
#include "raft/net/http_url.h"
#include "tests/fuzz/fuzz.h"

static void check_accepted(const char *url, const uint8_t *data, size_t size)
{
    struct note again = http_url_encode(url);

    check(size < HTTP_URL_MAX && again.data_len == size);
    if (size != 0) {
        check(memcmp(again.data, data, size) == 0);
        check(strncmp(url, "http://", 7) == 0 || strncmp(url, "https://", 8) == 0);
    }
    for (size_t i = 0; i < size; i++) {
        check(data[i] > ' ' && data[i] < 0x7f && strchr("\"<>\\@?#", data[i]) == NULL);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t *copy = exact_copy(data, size);
    struct note note = {.data = copy, .data_len = (uint32_t)size};
    char url[HTTP_URL_MAX];

    memset(url, 0x5a, sizeof url);
    if (http_url_decode(&note, url)) {
        check_accepted(url, copy, size);
    } else {
        check(size != 0 && all_are(url, 0x5a, sizeof url));
    }
    free(copy);
    return 0;
}
