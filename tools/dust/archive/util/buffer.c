#include "tools/dust/archive/util/buffer.h"

#include <stdlib.h>
#include <string.h>

#include "vfs/util/array.h"

/* Makes room for `more` bytes. The buffer grows by at least half, so that many appends take linear time. */
bool buffer_reserve(struct buffer *b, size_t more)
{
    size_t room = b->room + b->room / 2 + 64;

    if (b->data != NULL && more <= b->room - b->len) {
        return true;
    }
    room = b->len + more > room ? b->len + more : room;
    return ARRAY_RESIZE(b->data, b->room, room);
}

bool buffer_append(struct buffer *b, const void *data, size_t len)
{
    if (!buffer_reserve(b, len)) {
        return false;
    }
    memcpy(b->data + b->len, data, len);
    b->len += len;
    return true;
}

void buffer_free(struct buffer *b)
{
    free(b->data);
    *b = (struct buffer){.data = NULL};
}

bool numbers_add(struct numbers *list, uint64_t number)
{
    if (!ARRAY_MAKE_ROOM(list->at, list->n, list->room, 64)) {
        return false;
    }
    list->at[list->n++] = number;
    return true;
}

void numbers_free(struct numbers *list)
{
    free(list->at);
    *list = (struct numbers){.at = NULL};
}

size_t numbers_up_to(const struct numbers *list, uint64_t limit)
{
    size_t low = 0, high = list->n;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (list->at[middle] <= limit) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}
