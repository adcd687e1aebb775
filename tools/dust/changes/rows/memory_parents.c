#include "tools/dust/changes/rows/memory_parents.h"

#include "vfs/util/bytes.h"

static int get_parent(void *user, uint32_t page, uint32_t *parent, struct err *e)
{
    const struct buffer *array = user;

    (void)e;
    *parent = page < array->len / 4 ? get32(array->data + 4 * (size_t)page) : 0;
    return DUST_OK;
}

static int set_parent(void *user, uint32_t page, uint32_t parent, struct err *e)
{
    struct buffer *array = user;
    size_t end = 4 * ((size_t)page + 1);

    if (end > array->len) {
        if (!buffer_reserve(array, end - array->len)) {
            return out_of_memory(e);
        }
        memset(array->data + array->len, 0, end - array->len);
        array->len = end;
    }
    put32(array->data + end - 4, parent);
    return DUST_OK;
}

struct page_parents memory_parents(struct buffer *array)
{
    return (struct page_parents){get_parent, set_parent, array};
}
