#include "vfs/format/new_header.h"

#include "vfs/format/mark.h"
#include "vfs/util/bytes.h"

enum { OFF_RESERVED = 20, OFF_COUNTER = 24, OFF_VALID_FOR = 92 };

/* Would an empty file mean the same? */
static bool has_only_defaults(const uint8_t *header)
{
    for (int i = 0; i < HEADER_LASTING_SIZE; i++) {
        if (header[HEADER_LASTING + i] != 0) {
            return false;
        }
    }
    return header_page_size(header) == DEFAULT_PAGE_SIZE && header_n_pages(header) == 1 && header[OFF_RESERVED] == 0;
}

bool header_is_placeholder(const uint8_t *header)
{
    return header_change_counter(header) == 0 && has_only_defaults(header);
}

bool header_make_placeholder(uint8_t *header)
{
    if (header_change_counter(header) > 1 || !has_only_defaults(header)) {
        return false;
    }
    put_be32(header + OFF_COUNTER, 0);
    put_be32(header + OFF_VALID_FOR, 0);
    return true;
}
