/* row - do commits follow each other without a pause?
 *
 * While they do, a leader lets members that no commit waits for hear of several together (replicate.c). Who writes a little, a new
 * table say, may look for it on another member at once: that is no row. A long row outlasts a short pause, which is a slow flush
 * and not the writer's doing; it does not outlast many of them.
 *
 * Only arithmetic: time is given, in milliseconds. One thread. */
#ifndef DUST_RAFT_ROW_H
#define DUST_RAFT_ROW_H

#include <stdbool.h>
#include <stdint.h>

#ifndef ROW_LONG /* the simulation has shorter ones */
#define ROW_LONG 64u /* entries: only then it pays */
#endif
#define ROW_PAUSE_MS 5u /* without a commit halve it */
#define ROW_END_MS 50u  /* … end it, however long it was */

struct row { /* begins as zeros */
    uint64_t length, last_ms;
};

/* So many more entries have been agreed on. */
static inline void row_add(struct row *r, uint64_t more, uint64_t now_ms)
{
    uint64_t pause_ms = now_ms - r->last_ms;

    r->length = pause_ms < ROW_PAUSE_MS ? r->length + more : pause_ms < ROW_END_MS ? r->length / 2 : 0;
    r->last_ms = now_ms;
}

static inline bool row_goes_on(const struct row *r, uint64_t now_ms)
{
    return r->length >= ROW_LONG && now_ms - r->last_ms < ROW_PAUSE_MS;
}

#endif
