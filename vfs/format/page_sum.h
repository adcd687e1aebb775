/* page_sum - the checksum that dust uses for pages, for log entries and for the checksum files themselves. */
#ifndef DUST_VFS_PAGE_SUM_H
#define DUST_VFS_PAGE_SUM_H

#include <stddef.h>
#include <stdint.h>

/* Returns the 64-bit XXH3 hash of `size` bytes, except that a hash of 0 becomes 1: callers use 0 for "not known".
 * The result is stored on disk and sent to other members, so it must never change. Any thread. */
uint64_t page_sum(const void *page, size_t size);

#endif
