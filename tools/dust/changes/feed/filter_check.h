/* filter_check - notices a filter that names what does not exist, and would therefore match nothing in silence. Any thread. */
#ifndef DUST_TOOLS_CHANGES_FEED_FILTER_CHECK_H
#define DUST_TOOLS_CHANGES_FEED_FILTER_CHECK_H

#include "tools/dust/changes/feed/reader.h"

/* How long to search the kept events for a name that no database has. */
#define FILTER_SEARCH_NONE 0u
#define FILTER_SEARCH_BRIEF_MS 2000u
#define FILTER_SEARCH_ALL UINT64_MAX

/* Warns of each name that is neither in the member's databases nor in the kept events. The member's feed runs. A database that
 * cannot be read, or is one of very many, might have the table, so there is no warning then. */
void filter_check(
    const struct feed_query *q, uint64_t search_ms, void (*warn)(void *user, const char *text), void *user);

#endif
