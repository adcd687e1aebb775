/* region - one file mapped shared at a fixed place, that grows without moving.
 *
 * A large range of addresses is reserved once; the file behind it is extended with allocated blocks, so that touching
 * a byte below `size` never raises SIGBUS for want of disk space. A write needs the blocks of its whole page of
 * memory, which can have 64 KiB, so blocks are allocated and released in such pages. Up to the end of the file, it
 * also needs those of its folio: the group of pages that the kernel caches as one. So no hole begins inside a folio. */
#ifndef DUST_VFS_REGION_H
#define DUST_VFS_REGION_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "vfs/util/err.h"

struct region {
    int fd;
    uint8_t *base;  /* start of the mapping */
    size_t reserve; /* bytes of address space reserved, >= size */
    size_t size;    /* bytes of the file that are allocated and may be touched */
};

/* Map the open file fd (ownership stays with the caller), as mmap has the protection. `wish` is in bytes; less is taken where
 * the process may not have that much address space (ulimit -v): a quarter of what is left at most, down to 64 MB. DUST_NOMEM,
 * DUST_IO. */
int region_open(struct region *r, int fd, int protection, size_t wish, struct err *e);

/* Make at least `size` bytes usable; new bytes read as zero. Never shrinks. DUST_FULL when
 * disk or reserved range are used up; then nothing has changed. */
int region_grow(struct region *r, size_t size, struct err *e);

/* Make only `size` bytes usable, and give most blocks after them back. The rest become zeros. The file keeps its size,
 * because others may read there. */
void region_shrink(struct region *r, size_t size);

/* Give the blocks of [from, from+n) back to the system; nothing after them may be in use. They may read as zero, and must
 * pass region_back() before they are written again. False: they are as they were. */
bool region_release(struct region *r, size_t from, size_t n);

/* Allocate the blocks of [from, from+n) again. DUST_FULL, DUST_IO. */
int region_back(struct region *r, size_t from, size_t n, struct err *e);

/* Unmap. The file stays as it is. */
void region_close(struct region *r);

/* Does `ulimit -v` leave room for one more region? */
bool region_fits(void);

/* For errno, after mmap() has failed. */
int region_mapping_error(struct err *e);

#endif
