#include "tools/dust/run/files/blind_spots.h"

#include <fcntl.h>
#include <fnmatch.h>
#include <poll.h>
#include <stdio.h>
#include <unistd.h>

#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/manifest.h"
#include "tools/dust/run/files/skipped.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

#define COMPARISON_MS 10000U /* from one beginning to the next, at least */
#define EARLY_COMPARISON_MS 1000U
#define SLICE_US 4000U
#define SLICE_REST_US 200000U
#define REREAD_MS 20U /* for each file, besides its bytes: about a hundred times what it takes */
#define MOUNTS_MS 1000U
#define MAPPINGS_MS 10000U
#define RETRY_MS 5000U
#define RETRY_REST_MS 10U /* more for each path */

/* SQLite and LMDB keep their locks in mapped files, whose content means nothing after a crash. */
static bool is_table_of_locks(const char *path)
{
    return fnmatch("*-shm", path, 0) == 0 || fnmatch("*-lock", path, 0) == 0 || fnmatch("*/lock.mdb", path, 0) == 0;
}

/* ---- the comparison ---- */

/* Returns whether a file with a provisional fingerprint may be read now, and if so counts its cost. Time that was not
 * used for that can be saved up for one period. */
static bool may_reread(struct blind_spots *b, const struct stat *st)
{
    uint64_t now_ms = clock_ms();

    if (b->next_reread_ms > now_ms) {
        return false;
    }
    if (b->next_reread_ms + COMPARISON_MS < now_ms) {
        b->next_reread_ms = now_ms - COMPARISON_MS;
    }
    b->next_reread_ms += REREAD_MS + (uint64_t)(st->st_size / VERIFY_BYTES_PER_MS);
    return true;
}

/* Has the file at the cursor verified between cuts, unless `recorded` proves that it is unchanged. Only a regular file
 * can change without an event. */
static void compare_file(struct sync *s, struct blind_spots *b, struct capture *c, int64_t recorded)
{
    struct location at;
    int64_t present;

    if (skipped_is_unreadable(s, b->cursor) || !paths_locate(s, b->cursor, &at)) {
        return;
    }
    close(at.parent);
    present = fingerprint_of(&at.st);
    if (recorded == present || !S_ISREG(at.st.st_mode) || (is_table_of_locks(at.key) && at.st.st_nlink == 1)) {
        return;
    }
    if (large_files_find(&c->large, at.key) != NULL || skipped_is_frozen(s, at.key, present)) {
        return;
    }
    if (!fingerprint_matches(recorded, &at.st) && (b->is_last || at.st.st_size > SYNC_FILE_MAX)) {
        watcher_mark(s, &c->watcher, at.key, CHANGE_DUE);
    } else if (!fingerprint_matches(recorded, &at.st) || may_reread(b, &at.st)) {
        large_files_note(s, &c->large, &at, LARGE_UNVERIFIED);
    }
}

/* Moves the cursor to the next record, and compares that. Returns false, with an empty cursor, after the last. */
static bool compare_next(struct sync *s, struct blind_spots *b, struct capture *c)
{
    sqlite3_stmt *row = sql_query(&s->manifest,
        "SELECT path, fingerprint FROM record WHERE path > ? AND NOT is_gone ORDER BY path", "k", b->cursor);
    int64_t recorded = row != NULL ? sqlite3_column_int64(row, 1) : FINGERPRINT_NONE;

    snprintf(b->cursor, sizeof b->cursor, "%s", row != NULL ? sql_text(row, 0) : "");
    sqlite3_reset(row);
    compare_file(s, b, c, recorded);
    skipped_catch(s, b->cursor, SKIP_UNREADABLE);
    return row != NULL;
}

/* Does a slice of the comparison if one is due, or a whole one when the program has ended. It begins early if a write
 * may have gone through a hard link that no longer exists. */
static void look_for_missed_writes(struct sync *s, struct blind_spots *b, struct capture *c, bool is_last)
{
    uint64_t began_us = clock_us(), period_ms = c->may_have_missed ? EARLY_COMPARISON_MS : COMPARISON_MS;
    bool is_due = b->cursor[0] != '\0' || clock_ms() >= b->compared_ms + period_ms;

    if (b->is_last || (!is_last && (!is_due || began_us < b->next_slice_us))) {
        return;
    }
    if (b->cursor[0] == '\0' || is_last) {
        b->cursor[0] = '\0';
        b->compared_ms = clock_ms();
        b->is_last = is_last;
        c->may_have_missed = false;
    }
    while (compare_next(s, b, c) && (is_last || clock_us() - began_us < SLICE_US)) {
        sync_keep_alive(s);
    }
    b->is_last = is_last && sync_ok(s); /* after a failure it is repeated */
    b->next_slice_us = clock_us() + SLICE_REST_US;
}

/* ---- mounts ---- */

static void add_to_hash(struct sync *s, const char *key, void *hash)
{
    (void)s;
    *(uint64_t *)hash += names_hash(key);
}

/* Returns a hash of the mount points in the replicated directories, which does not depend on their order. */
static uint64_t hash_of_mounts(struct sync *s)
{
    uint64_t hash = 0;

    paths_visit_mounts(s, add_to_hash, &hash);
    return hash;
}

/* Has all directories listed again if a mount in them has come or gone. */
static void look_at_mounts(struct sync *s, struct blind_spots *b, struct capture *c)
{
    uint64_t hash;

    b->next_mounts_ms = clock_ms() + MOUNTS_MS;

    /* The kernel signals any change of the mount table with POLLPRI, also one that is elsewhere. */
    if (poll(&(struct pollfd){.fd = b->mounts, .events = POLLPRI}, 1, 0) <= 0) {
        return;
    }
    hash = hash_of_mounts(s);
    if (hash != b->mounts_hash) {
        b->mounts_hash = hash;
        for (unsigned i = 0; i < s->n_directories; i++) {
            watcher_mark(s, &c->watcher, s->directories[i].key, CHANGE_BELOW);
        }
    }
}

/* ---- mappings ---- */

struct mapping_look {
    struct sync *sync;
    struct capture *capture;
};

/* Schedules a mapped file to be compared with the manifest, because stores into a mapping cause no event. A program
 * that flushes its mapping says itself when the file is to be stored. */
static void verify_if_unflushed(const struct mapping *m, void *ctx)
{
    const struct mapping_look *look = ctx;
    struct sync *s = look->sync;
    char key[KEY_SIZE];
    struct location at = {.key = key};
    const struct file_use *use;

    if (!paths_key_of(s, m->path, key) || large_files_find(&look->capture->large, key) != NULL) {
        return;
    }
    if (is_table_of_locks(m->path) ||
        !sql_run(&s->manifest, "SELECT NOT is_gone FROM record WHERE path = ?", "k", key)) {
        return;
    }
    mapping_describe(m, &at.st);
    use = file_uses_find(&look->capture->uses, at.st.st_dev, at.st.st_ino);
    if (use == NULL || !use->was_flushed) {
        large_files_note(s, &look->capture->large, &at, LARGE_UNVERIFIED);
    }
}

/* ---- all of them ---- */

static void retry_path(struct sync *s, const char *key, void *watcher)
{
    watcher_mark(s, watcher, key, CHANGE_DUE);
}

void blind_spots_open(struct sync *s, struct blind_spots *b)
{
    *b = (struct blind_spots){.mounts = open(MOUNTS, O_RDONLY | O_CLOEXEC), .compared_ms = clock_ms()};
    b->mounts_hash = hash_of_mounts(s);
    b->next_mappings_ms = clock_ms() + MAPPINGS_MS;
    b->next_retry_ms = clock_ms() + RETRY_MS;
}

void blind_spots_close(struct blind_spots *b)
{
    fd_release(&b->mounts);
}

/* Runs each search for unreported changes that is due: for missed writes, new mounts, mapped files, and
 * paths that could not be read. */
void blind_spots_look(struct sync *s, struct blind_spots *b, struct capture *c, bool is_last)
{
    uint64_t now_ms = clock_ms();

    look_for_missed_writes(s, b, c, is_last);
    if (now_ms >= b->next_mounts_ms) {
        look_at_mounts(s, b, c);
    }
    if (now_ms >= b->next_mappings_ms && !is_last) {
        b->next_mappings_ms = now_ms + MAPPINGS_MS;
        file_uses_visit_mappings(true, verify_if_unflushed, &(struct mapping_look){s, c});
    }

    /* A path can become readable without an event, so try again. The more such paths there are, the rarer that is. */
    if (now_ms >= b->next_retry_ms) {
        b->next_retry_ms = now_ms + RETRY_MS + RETRY_REST_MS * (uint64_t)skipped_count(s, SKIP_UNREADABLE);
        for (unsigned i = 0; i < s->n_directories; i++) {
            skipped_visit(s, s->directories[i].key, SKIP_UNREADABLE, retry_path, &c->watcher);
        }
    }
}
