#include "vfs/format/page_sum.h"

#ifdef HAVE_XXH_DISPATCH
#include <xxh_x86dispatch.h> /* the same hashes, computed with the widest vector instructions of this processor */
#else
#define XXH_INLINE_ALL
#include <xxhash.h>
#endif

#ifdef HAVE_XXH_DISPATCH
/* xxHash selects its implementation when it hashes its first long input, and takes no lock for that. Trigger the
 * selection at load time, before dust starts any thread. */
__attribute__((constructor)) static void select_implementation(void)
{
    static const uint8_t page[512];
    volatile uint64_t sum = XXH3_64bits(page, sizeof page);

    (void)sum;
}
#endif

uint64_t page_sum(const void *page, size_t size)
{
    uint64_t sum = XXH3_64bits(page, size);

    return sum != 0 ? sum : 1;
}
