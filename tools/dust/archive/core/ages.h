/* ages - how old a generation's snapshots are, judged so that a wrong clock neither expires any nor delays the next.
 * See ages.c. It makes no requests. */
#ifndef DUST_TOOLS_ARCHIVE_AGES_H
#define DUST_TOOLS_ARCHIVE_AGES_H

#include "tools/dust/archive/core/archive.h"

/* What this process has seen for itself. Begins as zeros. */
struct ages {
    bool has_newest;
    struct snapshot_id newest;
    uint64_t seen_ms;  /* when it first saw that one, by clock_ms() */
    uint64_t taken_us; /* when that was taken, by this machine's clock */
    uint64_t looked_us;

    bool is_inherited;  /* it was there before this process looked; otherwise it came at least */
    uint64_t waited_ms; /* so long after the one before it */
};

/* Records which snapshot is the newest, and when this process first saw it. `is_own`: this process has just taken
 * it. */
void ages_note_newest(struct ages *g, const struct snapshot_id *id, bool is_own);

/* Is the newest snapshot as old as this by any clock, or is its age unknown? */
bool ages_is_due(const struct ages *g, uint64_t every_ms);

struct base {
    const struct snapshot_id *id; /* the newest snapshot that is certainly older than the retention, or NULL */
    uint64_t now_us;              /* its time, and the age that is certain */
    uint64_t doubted_us;          /* how much time that the clocks show has not been counted */
};

/* Finds the newest snapshot that is certainly older than `keep_ms`. DUST_NOMEM. */
int ages_find_base(
    const struct ages *g, const struct snapshot_list *snapshots, uint64_t keep_ms, struct base *out, struct err *e);

#endif
