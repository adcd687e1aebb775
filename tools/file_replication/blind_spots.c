#include "tools/file_replication/blind_spots.h"

#include <fcntl.h>
#include <fnmatch.h>
#include <mntent.h>
#include <poll.h>
#include <stdio.h>
#include <unistd.h>

#include "tools/database_file/names.h"
#include "tools/file_replication/skipped.h"
#include "vfs/util/clock.h"

#define MOUNTS "/proc/self/mounts"
#define LISTING_MS 1000U
#define LISTING_REST_MS 3U /* more for each entry */
#define MOUNTS_MS 1000U
#define MAPPINGS_MS 10000U
#define RETRY_MS 5000U
#define RETRY_REST_MS 10U /* more for each path */

static void list_everything(struct sync *s, struct capture *c)
{
    for (unsigned i = 0; i < s->n_directories; i++) {
        watcher_mark(s, &c->watcher, s->directories[i].key, CHANGE_BELOW);
    }
}

/* Has all directories listed again if a write may have gone through a hard link that no longer exists. Most names that
 * come and go are temporary files, so the more entries there are, the rarer this is. A listing would restart the pass
 * over an unstored file. */
static void look_for_missed_writes(struct sync *s, struct blind_spots *b, struct capture *c, bool is_last)
{
    if (!c->may_have_missed || large_files_have_chunks(&c->large) || (!is_last && clock_ms() < b->next_listing_ms)) {
        return;
    }
    c->may_have_missed = false;
    b->next_listing_ms = clock_ms() + LISTING_MS + LISTING_REST_MS * (uint64_t)s->stored.n_entries;
    list_everything(s, c);
}

/* ---- mounts ---- */

/* Returns a hash of the mount points in the replicated directories, which does not depend on their order. */
static uint64_t hash_of_mounts(struct sync *s)
{
    FILE *list = setmntent(MOUNTS, "re");
    char text[FULL_PATH_SIZE], key[KEY_SIZE];
    struct mntent mount;
    uint64_t hash = 0;

    if (list == NULL) {
        return 0;
    }
    while (getmntent_r(list, &mount, text, sizeof text) != NULL) {
        if (paths_key_of(s, mount.mnt_dir, key) && !paths_is_excluded(s, key)) {
            hash += names_hash(key);
        }
    }
    endmntent(list);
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
        list_everything(s, c);
    }
}

/* ---- mappings ---- */

struct mapping_look {
    struct sync *sync;
    struct capture *capture;
};

/* SQLite and LMDB keep their locks in mapped files, whose content means nothing after a crash. */
static bool is_table_of_locks(const char *path)
{
    return fnmatch("*-shm", path, 0) == 0 || fnmatch("*-lock", path, 0) == 0 || fnmatch("*/lock.mdb", path, 0) == 0;
}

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
    *b = (struct blind_spots){.mounts = open(MOUNTS, O_RDONLY | O_CLOEXEC)};
    b->mounts_hash = hash_of_mounts(s);
    b->next_mappings_ms = clock_ms() + MAPPINGS_MS;
    b->next_retry_ms = clock_ms() + RETRY_MS;
}

void blind_spots_close(struct blind_spots *b)
{
    if (b->mounts >= 0) {
        close(b->mounts);
    }
    b->mounts = -1;
}

/* Runs each search for unreported changes that is due: for writes through hard links, new mounts, mapped files, and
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
