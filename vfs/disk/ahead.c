#include "vfs/disk/ahead.h"

#include <stdlib.h>
#include <string.h>

#define AHEAD_BYTES 32768u

/* Each time twice as many as the last, so that a short scan reads little that it does not need. */
static bool fill(struct ahead *a, struct store *s, store_base_fn read, void *ctx, uint32_t pgno, uint32_t size)
{
    uint32_t n = a->n < 2 ? 2 : 2 * a->n, most = AHEAD_BYTES / size;

    n = n < most ? n : most;
    a->n = 0;
    if (n < 2 || (a->pages == NULL && (a->pages = malloc(AHEAD_BYTES)) == NULL)) {
        return false;
    }
    a->gen = store_generation(s);
    if (read(ctx, a->pages, n * size, (uint64_t)(pgno - 1) * size) != 0) {
        return false; /* perhaps it is another page than the one asked for */
    }
    a->first = pgno;
    a->n = n;
    return true;
}

int ahead_read(struct ahead *a, struct store *s, store_base_fn read, void *ctx, uint32_t pgno, uint32_t size, void *buf)
{
    bool had = pgno - a->first < a->n, there = had && a->gen == store_generation(s);

    if (!had && pgno == a->next) {
        there = fill(a, s, read, ctx, pgno, size);
    } else if (!there) {
        a->n = 0; /* also if it came to nothing: where much is written, little is read ahead */
    }
    a->next = pgno + 1;
    if (there) {
        memcpy(buf, a->pages + (size_t)(pgno - a->first) * size, size);
        return 0;
    }
    return read(ctx, buf, size, (uint64_t)(pgno - 1) * size);
}

bool ahead_drop(struct ahead *a)
{
    bool had = a->n != 0;

    a->n = 0;
    return had;
}

void ahead_deinit(struct ahead *a)
{
    free(a->pages);
    *a = (struct ahead){0};
}
