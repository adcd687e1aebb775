/* holder - the files while this member has the lock.
 *
 * It first *settles*: a fenced commit proves that the store is up to date here, and the directories are corrected. Then it makes a cut
 * whenever a commit or a flush waits, and soon after any other change.
 *
 * Invariants
 *   - A commit is let through only by a cut that began after it asked, or while nothing is queued, pending or unpublished.
 *   - A change made while no program ran is kept only on a machine that seeds, or that was the last holder and ended in order. Only
 *     the first can delete a file that way. kept_edits.h has the exceptions.
 *
 * Failure cases
 *   - The cluster does not answer: the cut is repeated, and the commits wait until their own timeout.
 *   - The disk fails or is full, or a limit is reached: the same, but the commits fail at once.
 *   - A directory or the store has gone, the manifest fails, or events are lost: every commit fails, and the program has to stop. */
#ifndef DUST_TOOLS_FILE_REPLICATION_HOLDER_H
#define DUST_TOOLS_FILE_REPLICATION_HOLDER_H

#include "tools/dust/run/files/agreement.h"
#include "tools/dust/run/files/blind_spots.h"
#include "tools/dust/run/files/compaction.h"
#include "tools/dust/run/files/cut.h"
#include "tools/dust/run/files/waiters.h"

struct holder {
    unsigned n_protection_waits; /* see protection_remember */
    struct cut cut;
    struct waiters waiters;
    struct blind_spots blind_spots;
    struct compaction compaction;
    struct err failure; /* of the last cut */
    bool is_broken;     /* no cut can succeed any more */
    bool has_work;      /* between cuts */
    bool has_garbage;
    unsigned n_burst_steps; /* in a row, for events that came just after the last */
    uint64_t pending_ms;    /* since when a change is not stored; 0: none is */
    uint64_t rest_ms;       /* that a change waits for a cut, unless a commit or a flush does */
    uint64_t awaited_event; /* the last before the newest waiting commit */
    uint64_t arrived_ms;    /* when a file last arrived (watcher.h), */
    unsigned n_arrivals;    /* and how many have since the last quiet moment */
    uint64_t n_commits_told;
    uint64_t next_cut_ms, next_log_ms, checked_ms, polled_us;
};

/* With `compares_all`, the manifest may be behind in any way. holder_end follows, also after a failure. */
bool holder_settle(struct sync *s, struct holder *h, struct agreement *a, uint64_t token, bool compares_all);

/* Works for a moment, or waits for a moment or until `wake` can be read. With `is_finishing`, the program has ended,
 * and nothing is put off. Returns whether everything is stored. */
bool holder_step(struct sync *s, struct holder *h, int wake, bool is_finishing);

/* Keeps the holder responsive during long work: accepts commits and flushes, and tells the commits that there is
 * progress. */
void holder_keep_alive(struct sync *s, struct holder *h);

/* Since when a commit or a flush has been waiting, or 0. */
uint64_t holder_awaited_ms(const struct holder *h);

void holder_end(struct sync *s, struct holder *h, bool is_complete);

#endif
