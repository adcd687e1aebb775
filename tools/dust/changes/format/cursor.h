/* cursor - a place in the feed, which means the same on every member. Its text is INDEX-CHECK or INDEX-CHECK-PART. */
#ifndef DUST_TOOLS_CHANGES_FORMAT_CURSOR_H
#define DUST_TOOLS_CHANGES_FORMAT_CURSOR_H

#include <stdint.h>

#include "vfs/util/err.h"

#define FEED_CURSOR_SIZE 56 /* of the text, with its NUL */

struct feed_cursor {
    uint64_t index;   /* of a transaction in the log. The cursor lies after it */
    uint32_t cluster; /* the beginning of the cluster's id; 0: not checked */
    uint32_t version; /* the beginning of the transaction's id; 0: not checked */
    uint32_t part;    /* unless 0, the cursor lies inside that transaction, after so many parts */
};

/* Also takes an index alone. DUST_MISUSE. */
int feed_cursor_parse(const char *text, struct feed_cursor *out, struct err *e);
void feed_cursor_format(const struct feed_cursor *c, char out[FEED_CURSOR_SIZE]);

#endif
