#include "tools/sync/capture.h"

#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/sync/manifest.h"
#include "tools/sync/store.h"

#define WRITES (IN_MODIFY | IN_CLOSE_WRITE)
#define SHORT_LIFE (IN_CREATE | IN_MODIFY | IN_DELETE)
#define COMMIT_COST (1U << 20) /* as the bytes that could be read in that time */

/* A newcomer replaces the cheapest. */
static void add_cost(struct capture *c, const char *key, int64_t bytes)
{
    struct costly_file *slot = c->costly;

    for (struct costly_file *f = c->costly; f < c->costly + COSTLY_FILES_MAX && strcmp(slot->key, key) != 0; f++) {
        if (f->cost < slot->cost || strcmp(f->key, key) == 0) {
            slot = f;
        }
    }
    if (strcmp(slot->key, key) != 0) {
        snprintf(slot->key, sizeof slot->key, "%s", key);
        slot->times = slot->cost = 0;
    }
    slot->times++;
    slot->cost += COMMIT_COST + (uint64_t)bytes;
}

/* It frees the entry. */
static void record(struct sync *s, struct capture *c, const struct location *at, const struct file_record *known,
    struct file_entry e, bool is_exact)
{
    bool has_changed = !file_entry_is_equal(&known->entry, &e);

    if (S_ISDIR(known->entry.mode) && !S_ISDIR(e.mode)) {
        sql_run(&s->manifest, "UPDATE record SET is_dirty = 1, is_gone = 1 WHERE " BELOW_KEY, "k", at->key);
    }
    if (e.mode != 0) {
        manifest_put(s, at, &e, is_exact, has_changed);
    } else if (has_changed) {
        sql_run(&s->manifest, "UPDATE record SET is_dirty = 1, is_gone = 1 WHERE path = ?", "k", at->key);
    }
    if (has_changed && S_ISREG(known->entry.mode) && S_ISREG(e.mode)) {
        add_cost(c, at->key, e.size);
    }
    if (is_exact) {
        large_files_forget(&c->large, at->key);
    }
    file_entry_clear(&e);
}

/* ---- regular files ---- */

/* A file's times have coarse steps, so a recent fingerprint may hide a second change. */
static bool is_trusted(const struct sync *s, const struct stat *st)
{
    return S_ISDIR(st->st_mode) || nanoseconds_of(st->st_ctim) < s->local.trusted_ns;
}

/* For a file that has only been renamed. That changes its fingerprint, unless it was renamed with its directory. */
static struct file_entry find_by_inode(struct sync *s, const struct stat *st)
{
    sqlite3_stmt *row = sql_query(&s->manifest,
        "SELECT " ENTRY_COLUMNS " FROM record WHERE inode = ? AND size = ? AND mtime = ? AND fingerprint != 0 AND "
        "(fingerprint = ? OR size > ?)",
        "iiiii", (int64_t)st->st_ino, (int64_t)st->st_size, nanoseconds_of(st->st_mtim),
        is_trusted(s, st) ? fingerprint_of(st) : 0, (int64_t)s->settings->max_bytes);
    struct file_entry e = file_entry_from_row(s, row);

    sqlite3_reset(row);
    if (e.mode != 0) {
        file_entry_set_status(&e, st);
    }
    return e;
}

static bool has_block(struct sync *s, int fd, const struct file_entry *e, int64_t i)
{
    uint8_t hash[HASH_BYTES];

    if (pread(fd, s->block, BLOCK_BYTES, i * BLOCK_BYTES) != BLOCK_BYTES) {
        return false;
    }
    chunk_hash(hash, s->block, BLOCK_BYTES);
    return memcmp(hash, e->content + i * HASH_BYTES, HASH_BYTES) == 0;
}

/* Reads only the end of a file that seems to have been appended to. Otherwise the result is empty. */
static struct file_entry read_appended(struct sync *s, struct location *at)
{
    struct file_record known = manifest_get(s, at->key);
    int64_t n_blocks = known.entry.size / BLOCK_BYTES, size = at->st.st_size;
    int fd = file_entry_open(s, at);
    bool has_grown = fd >= 0 && known.inode == (int64_t)at->st.st_ino && known.entry.size < size;

    if (has_grown && (size_t)n_blocks <= file_entry_n_chunks(&known.entry) && has_block(s, fd, &known.entry, 0) &&
        has_block(s, fd, &known.entry, n_blocks - 1)) {
        known.entry.size = n_blocks * BLOCK_BYTES;
        known.entry.content_bytes = (size_t)n_blocks * HASH_BYTES;
        file_entry_read_on(s, at->key, fd, size, sync_store_put_chunk, &known.entry);
        file_entry_set_status(&known.entry, &at->st);
    } else {
        file_entry_clear(&known.entry);
    }
    if (fd >= 0) {
        close(fd);
    }
    return known.entry;
}

/* The store keeps the content that it has, or gets `so_far` if that is not empty. */
static void postpone(struct sync *s, struct capture *c, const struct location *at, const struct file_record *known,
    struct file_entry so_far)
{
    if (so_far.mode != 0 || !S_ISREG(known->entry.mode)) {
        record(s, c, at, known, so_far, false);
    } else if (known->fingerprint != 0) {
        manifest_put(s, at, &known->entry, false, false);
    } else if (sql_run(&s->manifest, "SELECT inode = 0 FROM record WHERE path = ?", "k", at->key)) {
        record(s, c, at, known, sync_store_get(s, at->key), false); /* see cut_recover */
    }
    large_files_note(s, &c->large, at->key, (uint64_t)at->st.st_size > s->settings->max_bytes);
}

static void capture_over_max(
    struct sync *s, struct capture *c, const struct location *at, const struct file_record *known, uint32_t mask)
{
    struct large_file *f = large_files_find(&c->large, at->key);
    struct file_entry e = {.mode = 0};
    bool is_exact = false;

    if (f != NULL && f->is_ready) {
        is_exact = !f->has_changed && (mask & WRITES) == 0 && fingerprint_of(&f->st) == fingerprint_of(&at->st);
        e = f->entry;
        f->entry.content = NULL;
        large_files_rest(f);
    } else if ((mask & IN_MODIFY) == 0) {
        e = find_by_inode(s, &at->st); /* but the number may be that of a deleted file, so it is read all the same */
        is_exact = e.mode != 0 && (mask & WRITES) == 0 && is_trusted(s, &at->st);
    }
    if (is_exact) {
        record(s, c, at, known, e, true);
    } else {
        postpone(s, c, at, known, e);
    }
}

static void capture_regular(
    struct sync *s, struct capture *c, struct location *at, const struct file_record *known, uint32_t mask)
{
    bool is_large = known->entry.size > LARGE_FILE_BYTES && at->st.st_size > LARGE_FILE_BYTES;
    struct file_entry e = {.mode = 0};

    if ((uint64_t)at->st.st_size > s->settings->max_bytes) {
        capture_over_max(s, c, at, known, mask);
        return;
    }
    if (is_large && mask == IN_MODIFY) {
        postpone(s, c, at, known, read_appended(s, at));
        return;
    }
    if ((mask & (WRITES | CHANGE_DUE)) == 0) {
        e = find_by_inode(s, &at->st);
    }
    record(s, c, at, known, e.mode != 0 ? e : file_entry_read(s, at, sync_store_put_chunk), true);
}

/* Hard links become copies, and the kernel reports only the name that was used. */
static void mark_other_names(struct sync *s, struct capture *c, const char *key, int64_t inode)
{
    sqlite3_stmt *row = sql_query(
        &s->manifest, "SELECT path FROM record WHERE inode = ? AND path != ? AND NOT is_gone", "ik", inode, key);

    for (; row != NULL; row = sql_next(&s->manifest, row)) {
        watcher_mark(s, &c->watcher, sql_text(row, 0), CHANGE_BY_LINK);
    }
}

/* ---- any path ---- */

/* Returns whether it is a directory that the manifest did not have. */
static bool capture_at(struct sync *s, struct capture *c, struct location *at, uint32_t mask)
{
    struct file_record known = manifest_get(s, at->key);
    bool is_same = known.inode == (int64_t)at->st.st_ino && (known.entry.mode & S_IFMT) == (at->st.st_mode & S_IFMT);
    bool is_changed_itself = (mask & (WRITES | IN_ATTRIB | IN_MOVED_TO)) != 0;

    if ((mask & SHORT_LIFE) == SHORT_LIFE) {
        c->may_have_missed = true;
    }
    if (at->st.st_mode != 0 && paths_is_dusts(s, at->key)) {
        at->st.st_mode = 0;
    }
    if (is_changed_itself && S_ISREG(known.entry.mode) && !is_same) {
        mark_other_names(s, c, at->key, known.inode);
    }
    if (is_changed_itself && S_ISREG(at->st.st_mode) && at->st.st_nlink > 1) {
        mark_other_names(s, c, at->key, (int64_t)at->st.st_ino);
    }
    if (S_ISREG(at->st.st_mode)) {
        capture_regular(s, c, at, &known, mask);
    } else {
        record(s, c, at, &known, file_entry_read(s, at, NULL), true);
    }
    file_entry_clear(&known.entry);
    return S_ISDIR(at->st.st_mode) && !is_same;
}

static bool capture_listed(struct sync *s, struct location *at, void *ctx)
{
    struct capture *c = ctx;

    if (is_trusted(s, &at->st) && manifest_has_fingerprint(s, at)) {
        c->n_unchanged++;
    } else {
        capture_at(s, c, at, IN_MOVED_TO);
    }
    return S_ISDIR(at->st.st_mode) && watcher_add(s, at, &c->watcher);
}

static void capture_if_missing(struct sync *s, const char *key, void *c)
{
    struct location at = {.key = key};

    if (!paths_is_excluded(s, key) && paths_locate(s, key, &at)) {
        close(at.parent);
    }
    if (!is_replicated_type(at.st.st_mode)) {
        capture_at(s, c, &at, IN_DELETE);
    }
}

static void capture_below(struct sync *s, struct capture *c, struct location *at)
{
    int64_t n_known = manifest_count_below(s, at->key);

    c->has_listed = true;
    c->n_unchanged = 0;
    if (watcher_add(s, at, &c->watcher)) {
        paths_walk(s, at, capture_listed, c);
    }
    if (c->n_unchanged != n_known) {
        manifest_visit_below(s, at->key, capture_if_missing, c);
    }
}

/* The kernel queues the event of a rename or a deletion just after the change is visible, but before it unlocks the directory. */
static void await_events_in(int directory)
{
    lseek(directory, 0, SEEK_END);
    syscall(SYS_getdents64, directory, &(char){0}, 1L);
}

bool capture_path(struct sync *s, struct capture *c, const char *key, uint32_t mask)
{
    struct location at = {.key = key};
    bool is_new_directory;

    if (!paths_locate(s, key, &at)) {
        capture_at(s, c, &(struct location){.key = key}, mask);
        return false;
    }
    is_new_directory = capture_at(s, c, &at, mask);
    if (is_new_directory || (S_ISDIR(at.st.st_mode) && (mask & CHANGE_BELOW) != 0)) {
        capture_below(s, c, &at);
    }
    paths_look(s, &at); /* an open file can lose its name, or get another, and then be written */
    c->has_read_link = S_ISREG(at.st.st_mode) && at.st.st_nlink > 1;
    await_events_in(at.parent);
    close(at.parent);
    return at.st.st_mode != 0 && sql_run(&s->manifest, "SELECT NOT is_gone FROM record WHERE path = ?", "k", key);
}
