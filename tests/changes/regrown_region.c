/* regrown_region FILE CHUNKS: lets a region shrink and grow again, as the page store does. Then prints a line, waits for the end of
 * its input, and writes to all of the region. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "vfs/util/region.h"

#define CHUNK_BYTES ((size_t)259 * 4096)
#define LARGEST_BYTES (24 * CHUNK_BYTES)

int main(int argc, char **argv)
{
    int fd = argc == 3 ? open(argv[1], O_RDWR | O_CREAT | O_EXCL, 0600) : -1;
    struct region r;
    struct err e;

    if (fd < 0 || region_open(&r, fd, PROT_READ | PROT_WRITE, LARGEST_BYTES, &e) != DUST_OK ||
        region_grow(&r, LARGEST_BYTES, &e) != DUST_OK) {
        return 1;
    }
    region_shrink(&r, 3 * CHUNK_BYTES);
    if (region_grow(&r, strtoul(argv[2], NULL, 10) * CHUNK_BYTES, &e) != DUST_OK) {
        return 1;
    }
    puts("ready");
    fflush(stdout);
    getchar();
    memset(r.base, 1, r.size);
    return 0;
}
