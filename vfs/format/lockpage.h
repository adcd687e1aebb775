/* lockpage - the page that SQLite keeps for its locks: the one at 1 GiB, which never has content
 * (https://www.sqlite.org/fileformat2.html#lockbyte). */
#ifndef DUST_VFS_LOCKPAGE_H
#define DUST_VFS_LOCKPAGE_H

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#define LOCK_BYTE 0x40000000u

static inline uint32_t lock_page(uint32_t page_size)
{
    return LOCK_BYTE / page_size + 1;
}

/* If SQLite's pages are smaller than dust's, dust's page at 1 GiB also holds data (vfs/file/layout.c). It then begins
 * with this tag, in the bytes that SQLite leaves unused, and is treated like any other page. */
#define LOCK_PAGE_TAG "dust: page in use"

static inline bool is_unused_lock_page(uint32_t pgno, const uint8_t *page, uint32_t page_size)
{
    return pgno == lock_page(page_size) && memcmp(page, LOCK_PAGE_TAG, sizeof LOCK_PAGE_TAG) != 0;
}

#endif
