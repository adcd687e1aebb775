/* memory_parents - keeps the parents of pages in memory. */
#ifndef DUST_TOOLS_CHANGES_ROWS_MEMORY_PARENTS_H
#define DUST_TOOLS_CHANGES_ROWS_MEMORY_PARENTS_H

#include "tools/dust/archive/util/buffer.h"
#include "tools/dust/changes/rows/version.h"

/* `array` begins as zeros, and is the caller's to free. */
struct page_parents memory_parents(struct buffer *array);

#endif
