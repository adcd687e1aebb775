/* The structures have begun like this since SQLite 3.17. The three fields whose values are known prove that they still do.
 *
 *   after a page's buffer   pBuf, pExtra
 *   PgHdr, at pExtra        pPage, pData, pExtra, pCache, pDirty, pPager, 32 bits of pgno
 *   Pager                   pVfs, and a byte each of exclusiveMode, journalMode, useJournal, noSync
 *
 * A SQLite in WebAssembly has pointers of 32 bits, which count from the start of its memory. */
#include "tools/view/pager_probe.h"

enum { PGHDR_DATA = 1, PGHDR_PAGER = 5, PGHDR_PGNO = 6 };
enum { PAGER_EXCLUSIVE, PAGER_JOURNAL_MODE, PAGER_USES_JOURNAL, PAGER_NO_SYNC, PAGER_BYTES };

#define JOURNAL_MODE_MAX 5

/* 0 if it cannot be read. The supported processors are little-endian. */
static uint64_t number_at(const struct caller *c, uint64_t address, size_t width)
{
    uint64_t number = 0;

    return caller_read(c, address, &number, width) ? number : 0;
}

static enum commit_end probe(const struct caller *c, uint64_t address, size_t page_size, uint64_t pgno, size_t width)
{
    uint64_t buffer = number_at(c, address + page_size, width), base = address - buffer;
    uint64_t header = base + number_at(c, address + page_size + width, width);
    uint8_t pager[PAGER_BYTES];

    if (buffer == 0 || (width == sizeof base && base != 0) ||
        number_at(c, header + PGHDR_DATA * width, width) != buffer ||
        number_at(c, header + PGHDR_PGNO * width, sizeof(uint32_t)) != pgno ||
        !caller_read(c, base + number_at(c, header + PGHDR_PAGER * width, width) + width, pager, sizeof pager) ||
        pager[PAGER_EXCLUSIVE] > 1 || pager[PAGER_JOURNAL_MODE] > JOURNAL_MODE_MAX || pager[PAGER_USES_JOURNAL] > 1 ||
        pager[PAGER_NO_SYNC] > 1) {
        return COMMIT_END_UNKNOWN;
    }
    return pager[PAGER_EXCLUSIVE] && pager[PAGER_NO_SYNC] ? COMMIT_END_HIDDEN : COMMIT_END_SEEN;
}

enum commit_end pager_probe(const struct caller *c, uint64_t address, size_t page_size, uint64_t pgno)
{
    enum commit_end end = probe(c, address, page_size, pgno, sizeof(uint64_t));

    return end != COMMIT_END_UNKNOWN ? end : probe(c, address, page_size, pgno, sizeof(uint32_t));
}
