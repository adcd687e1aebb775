/* watcher - collects the kernel's events on the directories as a set of changed paths. A cut (cut.h) works that off in rounds.
 *
 * Writes count, and not only closes: the event of a close can come after the call has returned, and a program may commit first.
 *
 * Failure cases
 *   - The kernel's queue overflows: every directory counts as changed, with all that is below it.
 *   - There are no more watches: that is a failure, with the remedy. */
#ifndef DUST_TOOLS_FILE_REPLICATION_WATCHER_H
#define DUST_TOOLS_FILE_REPLICATION_WATCHER_H

#include <sys/inotify.h>

#include "tools/dust/run/files/paths.h"
#include "tools/dust/run/files/unseen_commits.h"

/* Further bits for a mask. */
#define CHANGE_BELOW IN_Q_OVERFLOW /* everything below the directory is to be compared */
#define CHANGE_DUE IN_ONESHOT      /* the file is to be read, whatever the other events suggest */
#define CHANGE_BY_LINK IN_OPEN     /* the file may have been changed under another name */
#define CHANGE_LISTED IN_ACCESS    /* a listing has found it, so nothing is known of its events */
#define CHANGE_UNSEEN IN_UNMOUNT   /* it differs from the manifest, although no event has said so */

struct change {
    struct change *next;              /* that is pending */
    uint32_t mask;                    /* of the events since it was last taken; 0: it is not pending */
    uint64_t first_event, last_event; /* their numbers */
    struct change *renamed_to;
    uint64_t last_paired_event; /* of the new name, when it was last renamed; UINT64_MAX: that is not known */

    /* For the cut. */
    struct change *next_taken;
    uint32_t taken_mask;
    unsigned round, streak; /* in which it was last read, and in how many in a row */
    bool is_new;            /* it was created after the first round began */
    bool was_found;
    bool is_costly; /* reading it again has taken long */
    bool is_database;
    const char *key;
};

struct watcher {
    int fd;
    struct watch *watches; /* by their numbers */
    size_t n_watches;
    void *changes; /* by their keys */
    struct change *pending, **end;
    uint64_t n_events;
    struct change *renamed; /* by the last event */
    uint32_t cookie;
    bool was_renamed_unchanged; /* the manifest has the content of that file */
    struct unseen_commits unseen_commits;
    unsigned n_arrivals; /* files that were closed or renamed into place, unless the same had been a moment before */
    struct {
        uint64_t hash, at_ms;
    } arrivals[64];
};

bool watcher_open(struct sync *s, struct watcher *w);
void watcher_close(struct watcher *w);

/* A location_fn for a directory. */
bool watcher_add(struct sync *s, struct location *at, void *watcher);

/* Reads the events that are queued at this moment. */
void watcher_drain(struct sync *s, struct watcher *w);

/* As an event would. */
void watcher_mark(struct sync *s, struct watcher *w, const char *key, uint32_t mask);

/* Returns the changes that have been pending since this event or before, linked by `next_taken`. */
struct change *watcher_take(struct watcher *w, uint64_t last_event);

/* Forgets all but the pending changes' masks and numbers. */
void watcher_reset(struct sync *s, struct watcher *w);

#endif
