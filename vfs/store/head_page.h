/* head_page - where the first page of a page store's file says which version is the newest. A program under `dust run` maps
 * that page, and so learns without a system call that its view is up to date (tools/dust/run/view/status_page.h). Any thread. */
#ifndef DUST_VFS_STORE_HEAD_PAGE_H
#define DUST_VFS_STORE_HEAD_PAGE_H

#include <stdint.h>

struct store;

struct head_page {
    int fd;             /* the store's own, which lasts as long as the store */
    uint32_t newest_at; /* the offset of 64 bits: the number of the newest committed version */
    uint32_t ended_at;  /* of 32 bits, which are 0 until another store takes over or the member leaves */
    uint32_t lease_at;  /* of the struct read_lease_sign */
};

struct head_page head_page_of(const struct store *s);

#endif
