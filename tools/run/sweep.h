/* sweep - a set of paths that are looked at again and again, at a bounded cost.
 *
 * A round visits each path once, in the order in which they were added, and may take many steps. At most one begins in a second.
 * After its first second of processor time, a sweep gets a fiftieth of the time that passes, so a large set makes the rounds
 * longer and not the load higher. One thread. */
#ifndef DUST_TOOLS_RUN_SWEEP_H
#define DUST_TOOLS_RUN_SWEEP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>

/* The first field of the user's own structure. */
struct sweep_entry {
    struct sweep_entry *next;
    const char *path;
    ino_t inode;
    struct timespec changed;
};

/* The user sets the first two fields, and leaves the others zero. */
struct sweep {
    size_t entry_bytes;
    bool (*visit)(struct sweep_entry *entry); /* It may add paths. Returning false removes the entry. */

    void *by_path;
    struct sweep_entry *first, *last, *visited; /* `visited` is this round's latest, or NULL */
    bool is_in_round;
    uint64_t next_round_ms;
    uint64_t paid_us; /* the moment by which the time used so far will have been earned */
};

/* Returns the path's entry, in which the user's fields begin as zeros. NULL: out of memory. */
struct sweep_entry *sweep_add(struct sweep *s, const char *path);

/* Works for a tenth of a second at most, besides the last visit. Returns true if that has ended a round. */
bool sweep_step(struct sweep *s);

/* The same, but it begins a new round at once, whatever the last ones have cost. */
bool sweep_step_now(struct sweep *s);

/* May the file have changed since the last call? `st` is its status now. */
bool sweep_has_changed(struct sweep_entry *entry, const struct stat *st);

/* The next sweep_has_changed is to return true. */
void sweep_forget(struct sweep_entry *entry);

/* The processor time that this thread has used. */
uint64_t sweep_processor_us(void);

#endif
