#include "vfs/disk/pagecache.h"

#include <stdlib.h>
#include <sys/mman.h>

#include "vfs/format/page_sum.h"
#include "vfs/util/racy.h"

#define LINE 64u /* pages begin with a line of the processor's cache */

/* It has a mapping of its own. calloc would soon take it from the heap, and make all of it resident to clear it. */
struct pagecache_places {
    size_t size_bytes;                       /* of the mapping */
    _Atomic uint64_t sums[PAGECACHE_PLACES]; /* of what was last put there: spares a copy in vain, and proves nothing */
    uint8_t room[];                          /* for the pages, and LINE bytes more */
};

static uint32_t n_places(const struct pagecache_key *key)
{
    uint32_t n = PAGECACHE_BYTES >> __builtin_ctz(key->size_bytes);

    return n < PAGECACHE_PLACES ? n : PAGECACHE_PLACES;
}

static uint32_t place_of(const struct pagecache_key *key)
{
    return key->pgno & (n_places(key) - 1);
}

static uint8_t *page_at(struct pagecache_places *p, const struct pagecache_key *key)
{
    return p->room + (-(uintptr_t)p->room & (LINE - 1)) + (size_t)place_of(key) * key->size_bytes;
}

/* Never 0. The time of each page is up at another moment. */
static uint16_t mark_of(const struct pagecache_key *key)
{
    uint64_t period = (key->now_ms + (key->sum >> 48)) / PAGECACHE_TRUST_MS;

    return (uint16_t)((key->sum + period) << 1 | 1);
}

static bool is_known(const struct pagecache_user *u, const struct pagecache_key *key)
{
    return key->sum != 0 && u->known != NULL && u->known[place_of(key)] == mark_of(key);
}

bool pagecache_read(struct pagecache *c, const struct pagecache_user *u, const struct pagecache_key *key, void *buf)
{
    struct pagecache_places *p = atomic_load_explicit(&c->places, memory_order_acquire);

    if (p == NULL || !is_known(u, key) || atomic_load_explicit(&p->sums[place_of(key)], memory_order_relaxed) != key->sum) {
        return false;
    }
    copy_racy(buf, page_at(p, key), key->size_bytes);
    return page_sum(buf, key->size_bytes) == key->sum;
}

static struct pagecache_places *places_made(struct pagecache *c, const struct pagecache_key *key)
{
    struct pagecache_places *p = atomic_load_explicit(&c->places, memory_order_acquire), *fresh;
    size_t size_bytes = sizeof *fresh + (size_t)n_places(key) * key->size_bytes + LINE;

    if (p != NULL) {
        return p;
    }
    fresh = mmap(NULL, size_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (fresh == MAP_FAILED) {
        return NULL;
    }
    fresh->size_bytes = size_bytes;
    if (atomic_compare_exchange_strong(&c->places, &p, fresh)) {
        return fresh;
    }
    munmap(fresh, size_bytes);
    return p;
}

void pagecache_note(struct pagecache *c, struct pagecache_user *u, const struct pagecache_key *key, const void *page)
{
    struct pagecache_places *p = is_known(u, key) ? places_made(c, key) : NULL;

    if (p != NULL) {
        copy_racy(page_at(p, key), page, key->size_bytes);
        atomic_store_explicit(&p->sums[place_of(key)], key->sum, memory_order_relaxed);
        return;
    }
    if (u->known == NULL) {
        u->known = calloc(PAGECACHE_PLACES, sizeof *u->known);
    }
    if (u->known != NULL) {
        u->known[place_of(key)] = mark_of(key);
    }
}

void pagecache_deinit(struct pagecache *c)
{
    struct pagecache_places *p = atomic_exchange(&c->places, NULL);

    if (p != NULL) {
        munmap(p, p->size_bytes);
    }
}

void pagecache_user_deinit(struct pagecache_user *u)
{
    free(u->known);
    u->known = NULL;
}
