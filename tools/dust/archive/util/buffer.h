/* buffer - arrays that grow. Each begins as zeros. */
#ifndef DUST_TOOLS_ARCHIVE_BUFFER_H
#define DUST_TOOLS_ARCHIVE_BUFFER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "vfs/util/err.h"

struct buffer {
    uint8_t *data;
    size_t len, room;
};

/* Makes room for `more` bytes after `len`. These return false if memory runs out. */
bool buffer_reserve(struct buffer *b, size_t more);
bool buffer_append(struct buffer *b, const void *data, size_t len);
void buffer_free(struct buffer *b);

struct numbers {
    uint64_t *at;
    size_t n, room;
};

bool numbers_add(struct numbers *list, uint64_t number);
void numbers_free(struct numbers *list);

/* How many numbers of an ascending list are at most `limit`. */
size_t numbers_up_to(const struct numbers *list, uint64_t limit);

static inline bool numbers_contain(const struct numbers *list, uint64_t number)
{
    size_t n = numbers_up_to(list, number);

    return n != 0 && list->at[n - 1] == number;
}

static inline int out_of_memory(struct err *e)
{
    err_set(e, DUST_NOMEM, "out of memory");
    return DUST_NOMEM;
}

#endif
