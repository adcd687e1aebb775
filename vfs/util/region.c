/* The mapping behind the page store. Not locked: the owner serialises the calls that change it. */
#include "vfs/util/region.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vfs/util/racy.h"

#define FOLIO_MAX ((size_t)8 << 20)
#define REGION_RESERVE_MIN ((size_t)64 << 20)

static size_t round_up_to_page(size_t offset)
{
    size_t page = (size_t)sysconf(_SC_PAGESIZE);

    return (offset + page - 1) / page * page;
}

/* The largest folio is what one page table maps: 2 MiB with pages of 4 KiB. With larger pages, ext4 stops at 2,048 blocks. */
static size_t round_up_to_folio(size_t offset)
{
    size_t page = (size_t)sysconf(_SC_PAGESIZE), folio = page / sizeof(uint64_t) * page;

    folio = folio < FOLIO_MAX ? folio : FOLIO_MAX;
    return (offset + folio - 1) / folio * folio;
}

/* How far the file needs blocks for `size` bytes to be written. */
static size_t backed_end(const struct region *r, size_t size)
{
    size_t end = round_up_to_folio(size);
    struct stat st;

    if (fstat(r->fd, &st) != 0 || (size_t)st.st_size >= end) {
        return end;
    }
    return (size_t)st.st_size > size ? (size_t)st.st_size : size;
}

static void *map(int fd, int protection, size_t reserve)
{
    return mmap(NULL, reserve, protection, MAP_SHARED | MAP_NORESERVE, fd, 0);
}

bool region_fits(void)
{
    void *p = mmap(NULL, REGION_RESERVE_MIN, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);

    return p != MAP_FAILED && munmap(p, REGION_RESERVE_MIN) == 0;
}

int region_mapping_error(struct err *e)
{
    int rv = err_sys(e, errno, "cannot map the page store");
    struct rlimit limit;

    if (rv == DUST_NOMEM && getrlimit(RLIMIT_AS, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY) {
        err_add(e, ". Raise `ulimit -v`, which is %llu", (unsigned long long)limit.rlim_cur >> 10);
    }
    return rv;
}

int region_open(struct region *r, int fd, int protection, size_t wish, struct err *e)
{
    size_t reserve = wish;
    void *p = map(fd, protection, reserve);

    while (p == MAP_FAILED && reserve / 2 >= REGION_RESERVE_MIN) {
        reserve /= 2;
        p = map(fd, protection, reserve);
    }
    if (p != MAP_FAILED && reserve != wish) { /* the program needs some, too, and so do threads */
        munmap(p, reserve);
        reserve = reserve / 4 > REGION_RESERVE_MIN ? reserve / 4 : REGION_RESERVE_MIN;
        p = map(fd, protection, reserve);
    }
    if (p == MAP_FAILED) {
        return region_mapping_error(e);
    }
    madvise(p, reserve, MADV_DONTDUMP);
    *r = (struct region){.fd = fd, .base = p, .reserve = reserve, .size = 0};
    return DUST_OK;
}

int region_grow(struct region *r, size_t size, struct err *e)
{
    int rv;

    if (size <= r->size) {
        return DUST_OK;
    }
    if (size > r->reserve) {
        return err_set(e, DUST_FULL,
            "the page store is full: it needs %zu bytes, but only %zu are reserved. A checkpoint must run first; check "
            "whether another program holds a lock on the database file",
            size, r->reserve);
    }
    rv = region_back(r, r->size, backed_end(r, size) - r->size, e);
    if (rv == DUST_OK) {
        r->size = size;
    }
    return rv;
}

static void zero(struct region *r, size_t from, size_t to)
{
    static const uint8_t zeros[4096];

    for (size_t at = from; at < to; at += sizeof zeros) {
        copy_racy(r->base + at, zeros, to - at < sizeof zeros ? to - at : sizeof zeros);
    }
}

void region_shrink(struct region *r, size_t size)
{
    size_t from = round_up_to_folio(size);
    bool is_released = region_release(r, from, round_up_to_folio(r->size) - from);

    /* What stays in the file is out of its owner's reach from now on, and could not be erased later. */
    zero(r, size, is_released && from < r->size ? from : r->size);
    r->size = size;
}

bool region_release(struct region *r, size_t from, size_t n)
{
    size_t start = round_up_to_page(from), end = round_up_to_page(from + n);

    return start >= end ||
           fallocate(r->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)start, (off_t)(end - start)) == 0;
}

int region_back(struct region *r, size_t from, size_t n, struct err *e)
{
    int rv;

    do {
        rv = posix_fallocate(r->fd, (off_t)from, (off_t)(round_up_to_page(from + n) - from));
    } while (rv == EINTR);
    return rv == 0 ? DUST_OK : err_sys(e, rv, "cannot extend the page store by %zu bytes", n);
}

void region_close(struct region *r)
{
    if (r->base != NULL) {
        munmap(r->base, r->reserve);
        r->base = NULL;
    }
}
