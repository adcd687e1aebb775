#include "tools/dust/run/files/large_files.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "tools/dust/common/sync_status.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/chunks.h"
#include "tools/dust/run/files/manifest.h"
#include "tools/dust/run/files/skipped.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

#define SLICE_BYTES (1 << 20)
#define QUIET_MS 1000U
#define OVERDUE_MS 30000U

static size_t bucket_of(const char *key)
{
    return names_hash(key) % LARGE_FILE_BUCKETS;
}

struct large_file *large_files_find(const struct large_files *all, const char *key)
{
    struct large_file *f = all->buckets[bucket_of(key)];

    while (f != NULL && strcmp(f->key, key) != 0) {
        f = f->next_in_bucket;
    }
    return f;
}

/* Puts a file on the list. The first pass over an unverified one is put off for longer, the larger it is. */
static struct large_file *add(struct sync *s, struct large_files *all, const struct location *at, enum large_kind kind)
{
    struct large_file *f = calloc(1, sizeof *f + strlen(at->key) + 1);

    if (f == NULL) {
        err_set(sync_error(s), DUST_NOMEM, "out of memory");
        return NULL;
    }
    memcpy(f->key, at->key, strlen(at->key) + 1);
    f->kind = kind;
    f->since_ms = clock_ms();
    if (kind == LARGE_UNSTORED) {
        f->has_chunks = true; /* it may have had another name until now */
        all->has_news = true;
    } else {
        f->next_pass_ms = f->since_ms + QUIET_MS + (uint64_t)(at->st.st_size / VERIFY_BYTES_PER_MS);
    }
    f->next = all->first;
    f->link = &all->first;
    if (f->next != NULL) {
        f->next->link = &f->next;
    }
    all->first = f;
    f->next_in_bucket = all->buckets[bucket_of(f->key)];
    all->buckets[bucket_of(f->key)] = f;
    return f;
}

/* Lists a changed file for a pass between cuts, or notes the change if it is listed already. */
void large_files_note(struct sync *s, struct large_files *all, const struct location *at, enum large_kind kind)
{
    struct large_file *f = large_files_find(all, at->key);

    if (f == NULL || f->kind != kind) {
        large_files_forget(all, at->key);
        f = add(s, all, at, kind);
    }
    if (f == NULL) {
        return;
    }
    f->noted = at->st;
    f->has_changed = true;
    f->changed_ms = clock_ms();

    /* A file of this size cannot be stored, so what a pass has read of it is given up. */
    if (at->st.st_size > SYNC_FILE_MAX) {
        file_entry_clear(&f->entry);
        f->is_ready = f->has_chunks = false;
    }
}

bool large_file_can_be_stored(const struct large_file *f)
{
    return f->kind == LARGE_UNSTORED && f->noted.st_size <= SYNC_FILE_MAX;
}

static void forget(struct large_files *all, struct large_file *f)
{
    struct large_file **in_bucket = &all->buckets[bucket_of(f->key)];

    while (*in_bucket != f) {
        in_bucket = &(*in_bucket)->next_in_bucket;
    }
    *in_bucket = f->next_in_bucket;
    *f->link = f->next;
    if (f->next != NULL) {
        f->next->link = f->link;
    }
    all->has_news = all->has_news || f->kind == LARGE_UNSTORED;
    file_entry_clear(&f->entry);
    free(f);
}

void large_files_forget(struct large_files *all, const char *key)
{
    if (key != NULL) {
        struct large_file *f = large_files_find(all, key);

        if (f != NULL) {
            forget(all, f);
        }
        return;
    }
    for (struct large_file *f = all->first, *next; f != NULL; f = next) {
        next = f->next;
        forget(all, f);
    }
}

/* Discards what a pass has read, and sets the time of the next. */
static void end_pass(struct large_file *f)
{
    f->next_pass_ms = clock_ms() + QUIET_MS + (uint64_t)(f->entry.size / REREAD_BYTES_PER_MS);
    f->is_ready = false;
    file_entry_clear(&f->entry);
}

void large_files_restart(struct large_files *all)
{
    for (struct large_file *f = all->first; f != NULL; f = f->next) {
        end_pass(f);
    }
}

/* ---- passes ---- */

/* Reads the next slice of a pass, and commits its chunks. Returns whether the pass has reached the end of the file. */
static bool read_slice(struct sync *s, struct large_file *f, const struct location *at, int fd)
{
    struct chunk_sink sink = {.take = chunks_put};
    int64_t limit;

    /* Begin a pass if none is under way, or if another file has taken the name. */
    if (f->entry.mode == 0 || f->st.st_ino != at->st.st_ino) {
        file_entry_clear(&f->entry);
        file_entry_set_status_of_open(&f->entry, at, fd);
        f->st = at->st;
        f->began_s = time(NULL);
        f->has_changed = false;
        f->has_chunks = f->kind == LARGE_UNSTORED;
    }
    limit = f->entry.size + SLICE_BYTES;
    file_entry_read_on(s, at, fd, limit, f->kind == LARGE_UNSTORED ? &sink : NULL, &f->entry);
    s->uncommitted_bytes = 0;
    return sql_end(&s->store) && f->entry.size != limit;
}

/* Hands the file to the next cut, unless it has changed and can wait for another pass. If the file has changed, the cut
 * reads it again, but finds most of its chunks in the store. */
static void end_unstored_pass(struct large_file *f, bool is_finishing)
{
    f->is_ready = !f->has_changed || f->is_flushed || is_finishing || clock_ms() - f->since_ms >= OVERDUE_MS;
    if (!f->is_ready) {
        end_pass(f);
    }
}

/* Lines may have been appended during the pass, so then only the whole blocks that both have are compared. */
static bool differs_from_record(const struct large_file *f, const struct file_entry *recorded, bool is_at_rest)
{
    if (is_at_rest) {
        return !file_entry_has_same_content(recorded, &f->entry);
    }
    return !file_entry_keeps_blocks(recorded, &f->entry) && !file_entry_keeps_blocks(&f->entry, recorded);
}

/* Compares a finished pass with the manifest. The file is then verified, left to the next cut, or due for another pass.
 * It may free `f`. */
static void end_unverified_pass(struct sync *s, struct large_files *all, struct large_file *f, struct watcher *w,
    const struct location *at, bool is_finishing)
{
    struct file_record known = manifest_get(s, f->key);
    bool is_at_rest =
        !f->has_changed && fingerprint_of(&f->st) == fingerprint_of(&at->st) && known.entry.size == at->st.st_size;

    if (differs_from_record(f, &known.entry, is_at_rest)) {
        watcher_mark(s, w, f->key, CHANGE_DUE | CHANGE_UNSEEN);
        f->is_ready = true;
    } else if (is_at_rest && file_entry_is_equal(&known.entry, &f->entry)) {
        manifest_put(s, at, &known.entry, fingerprint_as_read(&at->st, f->began_s * NS_PER_S), false);
        large_files_forget(all, at->key);
    } else if (is_at_rest || is_finishing) {
        f->is_ready = true; /* its time has changed, or another pass would not end either */
    } else {
        /* The file has changed since the last cut, so the pass proves nothing about its end. No event may have told. */
        if (!f->has_changed) {
            watcher_mark(s, w, f->key, CHANGE_UNSEEN);
        }
        f->next_pass_ms = clock_ms() + QUIET_MS + (uint64_t)(f->entry.size / VERIFY_BYTES_PER_MS);
        file_entry_clear(&f->entry);
    }
    file_entry_clear(&known.entry);
}

/* Reads one more slice of a file, and ends the pass if that was the last. It may free `f`. */
static void continue_pass(
    struct sync *s, struct large_files *all, struct large_file *f, struct watcher *w, bool is_finishing)
{
    char key[KEY_SIZE];
    struct location at;
    bool is_at_end;
    int fd = -1;

    snprintf(key, sizeof key, "%s", f->key);
    if (paths_locate(s, key, &at)) {
        fd = S_ISREG(at.st.st_mode) && at.st.st_size <= SYNC_FILE_MAX ? file_entry_open(s, &at) : -1;
        close(at.parent);
    }
    is_at_end = fd >= 0 && read_slice(s, f, &at, fd);
    fd_close(fd);
    if (skipped_catch(s, key, SKIP_UNREADABLE)) {
        large_files_forget(all, key);
    } else if (fd < 0) {
        file_entry_clear(&f->entry);
        f->is_ready = true; /* the cut finds out what has become of it */
    } else if (is_at_end && f->kind == LARGE_UNVERIFIED) {
        end_unverified_pass(s, all, f, w, &at, is_finishing);
    } else if (is_at_end) {
        end_unstored_pass(f, is_finishing);
    }
}

/* Returns whether a pass over the file is to begin or go on now. */
static bool is_due(const struct large_file *f, uint64_t now_ms, bool is_finishing)
{
    if (f->kind == LARGE_UNSTORED && !large_file_can_be_stored(f)) {
        return false;
    }
    if (f->is_deferred && !is_finishing && !f->is_flushed && now_ms < f->deferred_until_ms) {
        return false;
    }
    if (is_finishing || f->is_flushed || f->entry.mode != 0 || now_ms >= f->next_pass_ms) {
        return true;
    }
    return f->kind == LARGE_UNSTORED && now_ms - f->changed_ms >= QUIET_MS;
}

/* Hands the files that are ready to the next cut, and reads one slice of a file whose pass is due. */
bool large_files_step(struct sync *s, struct large_files *all, struct watcher *w, bool is_finishing)
{
    struct large_file *chosen = NULL;
    uint64_t now_ms = clock_ms();
    bool has_marked = false;

    /* Only one file is read in a step. One that a flush waits for comes first. */
    for (struct large_file *f = all->first; f != NULL; f = f->next) {
        if (f->is_importing) {
            end_pass(f);
        } else if (f->is_ready) {
            assert(f->noted.st_size <= SYNC_FILE_MAX);
            watcher_mark(s, w, f->key, CHANGE_DUE);
            has_marked = true;
        } else if (is_due(f, now_ms, is_finishing) && (chosen == NULL || (f->is_flushed && !chosen->is_flushed))) {
            chosen = f;
        }
    }
    if (chosen == NULL) {
        return has_marked && is_finishing;
    }
    continue_pass(s, all, chosen, w, is_finishing);
    return true;
}

bool large_files_have_chunks(const struct large_files *all)
{
    const struct large_file *f = all->first;

    while (f != NULL && !f->has_chunks) {
        f = f->next;
    }
    return f != NULL;
}

bool large_files_have_deferred(const struct large_files *all)
{
    const struct large_file *f = all->first;

    while (f != NULL && !f->is_deferred) {
        f = f->next;
    }
    return f != NULL;
}

/* Lists in the store the large files that this holder has not stored yet, so that the next holder can name them. */
void large_files_publish(struct sync *s, const struct large_files *all)
{
    char path[FULL_PATH_SIZE];

    if (!all->has_news) {
        return;
    }

    /* Only this holder's rows are replaced. Those of earlier holders name files that may be lost. */
    sql_run(&s->store, "DELETE FROM unstored WHERE token = ?", "i", s->local.token);
    for (const struct large_file *f = all->first; f != NULL; f = f->next) {
        if (f->kind == LARGE_UNSTORED) {
            sql_run(&s->store, "REPLACE INTO unstored VALUES(?, ?, ?, ?)", "ktii", f->key, paths_full(s, f->key, path),
                s->member, s->local.token);
        }
    }
    sql_run(&s->store, "UPDATE member SET is_chosen = ?1 * ?2 WHERE id = ?3 AND is_chosen IN (0, ?2)", "iii",
        (int64_t)large_files_have_deferred(all), (int64_t)IS_DEFERRING, s->member);
}
