/* large_files - the files that a cut does not read whole each time they are written.
 *
 * One of up to --files-max is read when it is closed, or has been left alone for a second. A larger one is stored between cuts, a
 * slice at a time, and the store's table `unstored` names it meanwhile.
 *
 *   waiting ──▶ a pass from its beginning to its end ──it has not changed meanwhile──▶ ready ──a cut──▶ stored
 *   a pass ──it has changed──▶ waiting, for longer if it is large; after OVERDUE_MS it is ready all the same
 *
 * Failure case: a transaction with chunks fails. Every pass begins again. */
#ifndef DUST_TOOLS_SYNC_LARGE_FILES_H
#define DUST_TOOLS_SYNC_LARGE_FILES_H

#include "tools/sync/entry.h"
#include "tools/sync/watcher.h"

#define LARGE_FILE_BYTES (4 << 20)

struct large_file {
    struct large_file *next;
    bool is_over_max;
    bool is_ready, has_changed; /* since the pass began */
    bool has_chunks;            /* that no entry refers to yet */
    struct file_entry entry;    /* as far as the pass has come */
    struct stat st;             /* when it began */
    uint64_t since_ms, changed_ms, next_pass_ms;
    char key[];
};

struct large_files {
    struct large_file *first;
    bool has_news; /* for the table `unstored` */
};

struct large_file *large_files_find(const struct large_files *all, const char *key);

/* The file has changed, and the manifest lacks that. */
void large_files_note(struct sync *s, struct large_files *all, const char *key, bool is_over_max);

/* Forgets the file with this key, or all with NULL. */
void large_files_forget(struct large_files *all, const char *key);

/* A cut has taken the entry of a file that has changed since. */
void large_files_rest(struct large_file *f);
void large_files_restart(struct large_files *all);

/* Stores a slice, and marks the files that are due. With `hurries`, nothing waits. Returns whether to call it again at once. */
bool large_files_step(struct sync *s, struct large_files *all, struct watcher *w, bool hurries);

bool large_files_have_chunks(const struct large_files *all);

/* Within a new version of the store. */
void large_files_publish(struct sync *s, const struct large_files *all);

#endif
