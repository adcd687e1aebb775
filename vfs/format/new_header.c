#include "vfs/format/new_header.h"

#include <string.h>

#include "vfs/format/mark.h"
#include "vfs/util/bytes.h"

enum { OFF_PAGE_SIZE = 16, OFF_RESERVED = 20, OFF_COUNTER = 24, OFF_N_PAGES = 28, OFF_VALID_FOR = 92 };
enum { OFF_COOKIE = 40, OFF_SQLITE_VERSION = 96 };
enum { TABLE_LEAF = 13, OFF_CONTENT = HEADER_SIZE + 5 };

#define COUNTER_DEFAULT_SIZE UINT32_MAX /* not 0 yet, because the checkpoint that adds the marker has to change it */

/* Would an empty file mean the same, but for the page size? */
static bool has_only_defaults(const uint8_t *header)
{
    for (int i = 0; i < HEADER_LASTING_SIZE; i++) {
        if (header[HEADER_LASTING + i] != 0) {
            return false;
        }
    }
    return header_n_pages(header) == 1 && header[OFF_RESERVED] == 0;
}

bool header_is_placeholder(const uint8_t *header)
{
    return header_change_counter(header) == 0 && has_only_defaults(header);
}

bool header_is_empty(const uint8_t *header)
{
    uint8_t without_cookie[HEADER_SIZE];

    if (get_be32(header + OFF_SQLITE_VERSION) != 0) {
        return header_is_placeholder(header);
    }
    memcpy(without_cookie, header, HEADER_SIZE);
    put_be32(without_cookie + OFF_COOKIE, 0);
    without_cookie[OFF_RESERVED] = 0;
    return has_only_defaults(without_cookie);
}

/* The fields are described in https://www.sqlite.org/fileformat2.html, sections 1.3 and 1.6. */
void header_write_placeholder(uint8_t *page, uint32_t page_size)
{
    const uint8_t fixed[] = {(uint8_t)(page_size >> 8), (uint8_t)(page_size >> 16), 1, 1, 0, 64, 32, 32};

    memset(page, 0, page_size);
    memcpy(page, "SQLite format 3", OFF_PAGE_SIZE);
    memcpy(page + OFF_PAGE_SIZE, fixed, sizeof fixed);
    put_be32(page + OFF_N_PAGES, 1);
    page[HEADER_SIZE] = TABLE_LEAF;
    page[OFF_CONTENT] = (uint8_t)(page_size >> 8);
}

static void set_counter(uint8_t *header, uint32_t counter)
{
    put_be32(header + OFF_COUNTER, counter);
    put_be32(header + OFF_VALID_FOR, counter);
}

bool header_note_default_size(uint8_t *header)
{
    if (header_change_counter(header) != 1 || !has_only_defaults(header)) {
        return false;
    }
    set_counter(header, COUNTER_DEFAULT_SIZE);
    return true;
}

bool header_make_placeholder(uint8_t *header)
{
    uint32_t counter = header_change_counter(header);
    bool is_new =
        counter == 1 ? header_page_size(header) == DEFAULT_PAGE_SIZE : counter == 0 || counter == COUNTER_DEFAULT_SIZE;

    /* A first page with another size than the default counts as the program's choice, unless it was noted as SQLite's
     * own default. */
    if (!is_new || !has_only_defaults(header)) {
        return false;
    }
    set_counter(header, 0);
    return true;
}
