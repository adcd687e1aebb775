/* raft/net/health_line: how the members are. The input is the size of a line, in one byte, and then the note's data. */
#include "raft/net/health_line.h"
#include "tests/fuzz/fuzz.h"

/* A decoder ignores these bytes of a line. */
static const struct {
    size_t at, size;
} gaps[] = {{52, 4}, {64, 8}, {76, 32}};

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t *copy = exact_copy(data, size), again[HEALTH_LINE_SIZE];
    struct note note = {.num[0] = size != 0 ? copy[0] : 0, .data = copy + (size != 0)};
    struct health_line line;
    unsigned count = 0;

    note.data_len = (uint32_t)(size - (size != 0));
    for (; health_decode(&note, count, &line); count++) {
        check(health_encode(&line, 1, again).data_len == sizeof again);
        for (size_t i = 0; i < sizeof gaps / sizeof gaps[0]; i++) {
            memset(copy + 1 + count * note.num[0] + gaps[i].at, 0, gaps[i].size);
        }
        check(memcmp(again, note.data + count * note.num[0], sizeof again) == 0);
    }
    check(count == (note.num[0] >= HEALTH_LINE_SIZE ? note.data_len / note.num[0] : 0));
    free(copy);
    return 0;
}
