/* large_files - the files that are read between cuts, a slice at a time, so that no commit waits for them.
 *
 * An *unstored* file is over --files-max, or is deferred (deferral.h), and has never been stored or flushed. Its chunks go ahead, and the store's table `unstored`
 * names it meanwhile. For an *unverified* one, a cut has relied on what is known of its writers (reading.h), or
 * a write may have had no event (blind_spots.h).
 *
 *   waiting ──▶ a pass from its beginning to its end
 *   an unstored file's pass ──it has not changed meanwhile, or cannot wait──▶ ready ──a cut──▶ stored
 *   an unstored file's pass ──otherwise──▶ waiting, for longer if it is large
 *   an unverified file's pass ──it differs from the manifest──▶ the next cut reads it;  otherwise it is verified
 *
 * Invariant: a file over SYNC_FILE_MAX is never ready.
 *
 * Failure case: a transaction with chunks fails. Every pass begins again. */
#ifndef DUST_TOOLS_FILE_REPLICATION_LARGE_FILES_H
#define DUST_TOOLS_FILE_REPLICATION_LARGE_FILES_H

#include "tools/dust/run/files/entry.h"
#include "tools/dust/run/files/watcher.h"

#define REREAD_BYTES_PER_MS 100000 /* reading a file again takes about a tenth of a rest at this rate */
#define VERIFY_BYTES_PER_MS 10000  /* so that verifying takes about a hundredth of the time */

enum large_kind { LARGE_UNSTORED, LARGE_UNVERIFIED };

struct large_file {
    struct large_file *next, **link; /* in the list; `link` points to this file */
    struct large_file *next_in_bucket;
    enum large_kind kind;
    bool is_flushed;                /* a flush waits for it */
    bool is_ready, has_changed;     /* since the pass began */
    bool has_chunks;                /* that no entry refers to yet */
    bool is_deferred, is_importing; /* see deferral.h */
    struct file_entry entry;        /* as far as the pass has come */
    struct stat st;                 /* when it began */
    int64_t began_s;                /* by the wall clock */
    struct stat noted;              /* at its last change */
    uint64_t since_ms, changed_ms, next_pass_ms, deferred_until_ms;
    char key[];
};

#define LARGE_FILE_BUCKETS 1024U

/* Small files are verified too, so there can be thousands. Each changed path is looked up here. */
struct large_files {
    struct large_file *first, *buckets[LARGE_FILE_BUCKETS];
    bool has_news;     /* for the table `unstored` */
    bool has_deferred; /* these two are for deferral_step */
    uint64_t next_look_ms;
};

struct large_file *large_files_find(const struct large_files *all, const char *key);

/* The file has changed, and the manifest may lack that. */
void large_files_note(struct sync *s, struct large_files *all, const struct location *at, enum large_kind kind);

/* Forgets the file with this key, or all with NULL. */
void large_files_forget(struct large_files *all, const char *key);
void large_files_restart(struct large_files *all);

/* Is it unstored, and small enough to be stored? */
bool large_file_can_be_stored(const struct large_file *f);

/* Reads a slice, and marks the files that are due. With `is_finishing`, the program has ended, and nothing waits.
 * Returns whether to call it again at once. */
bool large_files_step(struct sync *s, struct large_files *all, struct watcher *w, bool is_finishing);

bool large_files_have_chunks(const struct large_files *all);
bool large_files_have_deferred(const struct large_files *all);

/* Within a new version of the store. */
void large_files_publish(struct sync *s, const struct large_files *all);

#endif
