#include "vfs/store/head_page.h"

#include <stddef.h>

#include "vfs/store/store_impl.h"

_Static_assert(STORE_LIVE == 0, "see ended_at");
_Static_assert(offsetof(struct store_head, read_lease) == 0x500, "tests/faults/leases.py reads it there");

struct head_page head_page_of(const struct store *s)
{
    return (struct head_page){.fd = s->fd,
        .newest_at = offsetof(struct store_head, agreed),
        .ended_at = offsetof(struct store_head, state),
        .lease_at = offsetof(struct store_head, read_lease)};
}
