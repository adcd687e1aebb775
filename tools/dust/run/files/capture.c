#include "tools/dust/run/files/capture.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/dust/run/files/chunks.h"
#include "tools/dust/run/files/database_status.h"
#include "tools/dust/run/files/deferral.h"
#include "tools/dust/run/files/manifest.h"
#include "tools/dust/run/files/reading.h"
#include "tools/dust/run/files/skipped.h"
#include "tools/dust/run/files/store.h"
#include "vfs/util/fd.h"

#define WRITES (IN_MODIFY | IN_CLOSE_WRITE)
#define SHORT_LIFE (IN_CREATE | IN_MODIFY | IN_DELETE)
#define COSTLY_BYTES (64 << 10) /* a smaller file is not worth the risk of an exclusion */
#define COMMIT_COST (1U << 20)  /* as the bytes that could be read in that time */

/* Counts one more change of a file in the table of the most costly ones. A file that is not there yet replaces the
 * cheapest. */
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

/* The doctor must not offer to exclude a file that the program needs after a crash. */
static bool is_flushed(struct capture *c, const struct stat *st)
{
    const struct file_use *use = file_uses_find(&c->uses, st->st_dev, st->st_ino);

    return use != NULL && use->was_flushed;
}

/* Puts what has been read into the manifest, as a dirty record if it differs from `known`. It frees `e`, whose mode is
 * 0 if the path is gone. */
static void record(struct sync *s, struct capture *c, const struct location *at, const struct file_record *known,
    struct file_entry e, int64_t fingerprint)
{
    bool has_changed = !file_entry_is_equal(&known->entry, &e);

    if (!sync_ok(s)) { /* what could not be read must not count as deleted */
        file_entry_clear(&e);
        return;
    }

    /* When a directory is gone, so is everything that was below it. */
    if (S_ISDIR(known->entry.mode) && !S_ISDIR(e.mode)) {
        sql_run(&s->manifest, "UPDATE record SET is_dirty = 1, is_gone = 1 WHERE " BELOW_KEY, "k", at->key);
    }
    if (e.mode != 0) {
        manifest_put(s, at, &e, fingerprint, has_changed);
    } else if (has_changed) {
        sql_run(&s->manifest, "UPDATE record SET is_dirty = 1, is_gone = 1 WHERE path = ?", "k", at->key);
    }
    if (S_ISREG(known->entry.mode) && S_ISREG(e.mode) && e.size >= COSTLY_BYTES &&
        !file_entry_has_same_content(&known->entry, &e) && !is_flushed(c, &at->st)) {
        add_cost(c, at->key, e.size);
    }

    /* A file that was not read whole is verified between cuts. One that was needs no further pass. */
    if (fingerprint == FINGERPRINT_UNVERIFIED) {
        large_files_note(s, &c->large, at, LARGE_UNVERIFIED);
    } else if (fingerprint != FINGERPRINT_NONE) {
        large_files_forget(&c->large, at->key);
    }
    file_entry_clear(&e);
}

/* ---- regular files ---- */

/* Returns whether a file is old enough for its fingerprint to prove that it is unchanged. File times have coarse steps,
 * so a recent fingerprint may hide a second change. */
static bool is_trusted(const struct sync *s, const struct stat *st)
{
    return S_ISDIR(st->st_mode) || nanoseconds_of(st->st_ctim) < s->local.trusted_ns;
}

/* The record that has this file's content, under this name or under one that it had before. Its mode is 0 if there is none. */
static struct file_record find_content(struct sync *s, const struct location *at, bool *has_this_name)
{
    sqlite3_stmt *row = sql_query(&s->manifest,
        "SELECT " ENTRY_COLUMNS ", fingerprint, path = ?2 AND NOT is_gone AS is_here FROM record WHERE inode = ?1 "
        "AND fingerprint != 0 AND mode & 61440 = 32768 ORDER BY is_here DESC, ctime DESC",
        "ik", (int64_t)at->st.st_ino, at->key);
    struct file_record source = {.entry = file_entry_from_row(s, row)};

    *has_this_name = row != NULL && sqlite3_column_int(row, ENTRY_N_COLUMNS + 1);
    if (row != NULL) {
        source.fingerprint = sqlite3_column_int64(row, ENTRY_N_COLUMNS);
    }
    sqlite3_reset(row);
    return source;
}

/* Collects what reading_choose needs to know about a file. `source` is the record that find_content has returned. */
static struct reading_facts gather_facts(
    const struct sync *s, struct capture *c, const struct location *at, const struct file_record *source, uint32_t mask)
{
    struct file_use *use = file_uses_find(&c->uses, at->st.st_dev, at->st.st_ino);
    struct reading_facts facts = {.mask = mask,
        .size = at->st.st_size,
        .has_one_name = at->st.st_nlink == 1,
        .is_known = source->entry.mode != 0,
        .known_size = source->entry.size,
        .has_same_time = source->entry.mtime_ns == nanoseconds_of(at->st.st_mtim),
        .has_same_fingerprint = is_trusted(s, &at->st) && source->fingerprint == fingerprint_of(&at->st),
        .may_have_missed = c->may_have_missed,
        .is_only_appended_to = use != NULL && use->is_only_appended_to,
        .was_opened_write_only = use != NULL && use->was_opened_write_only};

    /* The notice of a write-only open explains only one close. A later close may be another writer's. */
    if (use != NULL && (mask & IN_CLOSE_WRITE) != 0) {
        use->was_opened_write_only = false;
    }
    return facts;
}

/* Returns whether block `i` of the open file still has the hash that the entry gives it. */
static bool has_block(struct sync *s, int fd, int64_t inode, const struct file_entry *e, int64_t i)
{
    uint8_t hash[HASH_BYTES];

    if (pread(fd, s->block, BLOCK_BYTES, i * BLOCK_BYTES) != BLOCK_BYTES) {
        return false;
    }
    block_hashes_get(s, (uint64_t)inode, s->block, BLOCK_BYTES, hash);
    return memcmp(hash, e->content + i * HASH_BYTES, HASH_BYTES) == 0;
}

/* Continues the entry with what was appended. Returns false if its first or its last whole block shows that more has changed. */
static bool read_end(struct sync *s, struct location *at, const struct file_entry *former, struct file_entry *e)
{
    int64_t n_blocks = e->size / BLOCK_BYTES, inode = (int64_t)at->st.st_ino;
    int fd = file_entry_open(s, at);
    bool is_same_file = fd >= 0 && inode == (int64_t)at->st.st_ino && (size_t)n_blocks <= file_entry_n_chunks(e);
    bool has_grown_only = is_same_file && has_block(s, fd, inode, e, 0) && has_block(s, fd, inode, e, n_blocks - 1);

    assert(n_blocks > 0);

    /* The old tail was cut into smaller chunks, so reading resumes after the last whole block. */
    if (has_grown_only) {
        e->size = n_blocks * BLOCK_BYTES;
        e->content_bytes = (size_t)n_blocks * HASH_BYTES;
        file_entry_read_on(s, at, fd, at->st.st_size, &(struct chunk_sink){.take = chunks_put, .former = former}, e);
    }
    fd_close(fd);
    return has_grown_only;
}

/* May the file be left out of this cut, and be stored between cuts? */
static bool may_wait(struct sync *s, struct capture *c, const struct location *at)
{
    const struct large_file *f = large_files_find(&c->large, at->key);
    const struct file_use *use = file_uses_find(&c->uses, at->st.st_dev, at->st.st_ino);
    uint64_t max_bytes = s->settings->max_bytes;

    if (f != NULL && f->is_deferred) {
        return deferral_goes_on(f, at);
    }
    if (c->defers && deferral_suits(s, at)) {
        return true;
    }
    if ((uint64_t)at->st.st_size <= max_bytes || c->omits_nothing || (f != NULL && f->is_ready)) {
        return false;
    }

    /* The program has flushed the file at this size, so it relies on it being stored. */
    if (use != NULL && use->was_flushed && use->flushed_size > max_bytes) {
        return false;
    }

    /* A file whose content is stored already has to stay in step with the database. */
    return !sql_run(&s->store, "SELECT size > 0 FROM entry WHERE path = ?", "k", at->key);
}

/* Leaves a large file out of this cut, and lists it as unstored. The store keeps the regular file that it has. An
 * earlier round of this cut may have recorded the first part of the new one. */
static void leave_unstored(
    struct sync *s, struct capture *c, const struct location *at, const struct file_record *known)
{
    struct file_entry stored = sync_store_get(s, at->key);

    if (!S_ISREG(stored.mode)) {
        file_entry_clear(&stored);
    }
    record(s, c, at, known, stored, FINGERPRINT_NONE);
    if (sync_ok(s)) {
        large_files_note(s, &c->large, at, LARGE_UNSTORED);
    }
    if (sync_ok(s) && c->defers) {
        deferral_begin(s, large_files_find(&c->large, at->key));
    }
}

/* Takes the entry of a pass between cuts, if the file has not changed since that began. Otherwise the result is empty. */
static struct file_entry take_finished_pass(struct capture *c, const struct location *at, uint32_t mask)
{
    struct large_file *f = large_files_find(&c->large, at->key);
    struct file_entry e = {.mode = 0};

    if (f == NULL || f->kind != LARGE_UNSTORED || !f->is_ready || f->has_changed || mask != CHANGE_DUE) {
        return e;
    }
    if (fingerprint_of(&f->st) == fingerprint_of(&at->st)) {
        e = f->entry;
        f->entry = (struct file_entry){.mode = 0};
        f->is_ready = false;
    }
    return e;
}

/* Records a regular file by reading all of it, unless a pass between cuts has done that, or may do it later. */
static void capture_whole(struct sync *s, struct capture *c, struct location *at, const struct file_record *known,
    const struct reading_facts *facts)
{
    struct file_entry e = take_finished_pass(c, at, facts->mask);
    int64_t read_ns = e.mode == 0 ? s->local.trusted_ns : 0;                /* a pass may have begun long ago */
    bool has_other_name = facts->is_known && !facts->is_known_by_this_name; /* under which it is stored */
    bool was_large = facts->is_known_by_this_name && facts->known_size >= LARGE_FILE_BYTES;
    char path[FULL_PATH_SIZE];

    /* A new file may reuse the inode of a deleted one, whose flush says nothing about it. */
    if ((facts->mask & IN_CREATE) != 0) {
        file_uses_forget_flush(&c->uses, &at->st);
    }

    /* A file that is stored under another name is never put off, or a rename would take it out of the store. */
    if (e.mode == 0 && !has_other_name && may_wait(s, c, at)) {
        leave_unstored(s, c, at, known);
        return;
    }
    /* A file that was small or had another name may have writers that gave no notice. */
    if (known->inode != (int64_t)at->st.st_ino || known->entry.size < LARGE_FILE_BYTES ||
        (facts->mask & (IN_CREATE | IN_MOVED_TO | CHANGE_UNSEEN)) != 0) {
        file_uses_forget_writers(&c->uses, &at->st);
    }
    if (e.mode == 0) {
        file_uses_before_reading(&c->uses, &at->st, was_large && facts->size > facts->known_size);
        e = file_entry_read(s, at, &(struct chunk_sink){.take = chunks_put, .former = &known->entry});
    }

    /* The content has changed without any event. Note that for `dust doctor`, because no commit waits for such
     * changes. A program that flushes its mapping needs no such advice. */
    if ((facts->mask & ~(uint32_t)CHANGE_DUE) == CHANGE_UNSEEN &&
        (facts->is_only_appended_to || !is_flushed(c, &at->st)) && !file_entry_has_same_content(&known->entry, &e)) {
        skipped_note(s, at->key, SKIP_UNSEEN, paths_full(s, at->key, path));
    }
    record(s, c, at, known, e, fingerprint_as_read(&at->st, read_ns));
}

/* The store cannot hold the file. Commits go on without it only if the user has allowed that. */
static void capture_too_large(
    struct sync *s, struct capture *c, const struct location *at, const struct file_record *known)
{
    char path[FULL_PATH_SIZE];

    if (s->settings->max_bytes != SYNC_NO_MAX_BYTES) {
        leave_unstored(s, c, at, known);
        return;
    }
    err_set(sync_error(s), DUST_TOOBIG,
        "cannot store %s, because it is larger than 32 GiB. Move it away, or leave it out with --files-exclude. With "
        "--files-max 32G, commits do not wait for such a file",
        paths_full(s, at->key, path));
}

/* Records a regular file, and reads no more of it than its events require. */
static void capture_regular(
    struct sync *s, struct capture *c, struct location *at, const struct file_record *known, uint32_t mask)
{
    struct reading_facts facts;
    struct file_record source;
    enum reading reading;
    bool has_this_name;

    if (at->st.st_size > SYNC_FILE_MAX) {
        capture_too_large(s, c, at, known);
        return;
    }
    source = find_content(s, at, &has_this_name);
    facts = gather_facts(s, c, at, &source, mask);
    facts.is_known_by_this_name = has_this_name && facts.is_known;
    reading = reading_choose(&facts);

    /* Reading only the end fails if the file turns out to have changed elsewhere too. */
    if (reading == READ_WHOLE || (reading == READ_END && !read_end(s, at, &known->entry, &source.entry)) ||
        !file_entry_set_status(&source.entry, at)) {
        file_entry_clear(&source.entry);
        capture_whole(s, c, at, known, &facts);
        return;
    }

    /* Some or all of the content is taken from the manifest. A pass between cuts verifies it. If only the name or the
     * status has changed, that is not urgent, but the new fingerprint must not hide a write that had no event. */
    if (reading == READ_NOTHING && source.fingerprint != FINGERPRINT_UNVERIFIED) {
        record(s, c, at, known, source.entry, fingerprint_as_read(&at->st, 0));
    } else {
        record(s, c, at, known, source.entry, FINGERPRINT_UNVERIFIED);
    }
}

/* Marks the other recorded names of an inode as changed. Hard links become copies, and the kernel reports only the name
 * that was used. */
static void mark_other_names(struct sync *s, struct capture *c, const char *key, int64_t inode, uint32_t mask)
{
    sqlite3_stmt *row = sql_query(
        &s->manifest, "SELECT path FROM record WHERE inode = ? AND path != ? AND NOT is_gone", "ik", inode, key);

    for (; row != NULL; row = sql_next(&s->manifest, row)) {
        watcher_mark(s, &c->watcher, sql_text(row, 0), mask);
    }
}

/* Makes the next cut read a file again under each of its names, whatever its events and its fingerprint say. */
void capture_mark_file(struct sync *s, struct capture *c, const char *path, dev_t device, ino_t inode)
{
    char key[KEY_SIZE] = "";

    if (paths_key_of(s, path, key) && !paths_is_excluded(s, key)) {
        watcher_mark(s, &c->watcher, key, CHANGE_DUE);
    }

    /* The manifest has only inode numbers, which mean other files on another device. */
    if (!paths_have_device(s, device)) {
        return;
    }
    /* A rename that is still to be captured must not take the old content along. */
    sql_run(&s->manifest, "UPDATE record SET fingerprint = 0 WHERE inode = ?", "i", (int64_t)inode);
    mark_other_names(s, c, key, (int64_t)inode, CHANGE_DUE);

    /* A pass that is under way may have read the changed part already. */
    for (struct large_file *f = c->large.first; f != NULL; f = f->next) {
        f->has_changed = f->has_changed || f->noted.st_ino == inode;
    }
}

/* ---- any path ---- */

/* Makes a database, or one of dust's own files, count as missing. Only a database's rights are stored. */
static void leave_out_if_dusts(struct sync *s, struct location *at)
{
    char path[FULL_PATH_SIZE];

    if (at->st.st_mode == 0) {
        skipped_forget(s, at->key);
        database_status_store(s, at);
    } else if (paths_is_dusts(s, at->key)) {
        database_status_store(s, at);
        if (paths_has_reserved_name(at)) {
            skipped_note(s, at->key, SKIP_RESERVED, paths_full(s, at->key, path));
        }
        at->st.st_mode = 0;
    }
}

/* Records one path of any type, without what is below it. Returns whether it is a directory that the manifest did not
 * have. */
static bool capture_at(struct sync *s, struct capture *c, struct location *at, uint32_t mask)
{
    struct file_record known = manifest_get(s, at->key);
    bool is_same = known.inode == (int64_t)at->st.st_ino && (known.entry.mode & S_IFMT) == (at->st.st_mode & S_IFMT);
    bool is_changed_itself = (mask & (WRITES | IN_ATTRIB | IN_MOVED_TO | CHANGE_LISTED)) != 0;
    uint32_t for_other_names = mask == IN_ATTRIB ? CHANGE_BY_LINK : CHANGE_BY_LINK | CHANGE_DUE;

    /* The stored entry could not be written out here. What is in its place must not replace it until the program
     * changes that. */
    if (skipped_is_frozen(s, at->key, fingerprint_of(&at->st))) {
        file_entry_clear(&known.entry);
        return false;
    }
    if (databases_freeze(s, &c->imports, &c->watcher, at->key)) {
        const struct large_file *f = large_files_find(&c->large, at->key);

        if (f != NULL && !f->is_deferred) { /* a deferred file stays listed until the import has ended */
            large_files_forget(&c->large, at->key);
        }
        file_entry_clear(&known.entry);
        at->st.st_mode = 0; /* a data directory is not to be listed */
        return false;
    }

    /* The name may have been a hard link through which another file was written. blind_spots.h looks for that. */
    if ((mask & SHORT_LIFE) == SHORT_LIFE) {
        c->may_have_missed = true;
    }
    leave_out_if_dusts(s, at);

    /* The events may concern the inode that had this name before, or the one that has it now. Either may have other
     * names. */
    if (is_changed_itself && S_ISREG(known.entry.mode) && !is_same) {
        mark_other_names(s, c, at->key, known.inode, for_other_names);
    }
    if (is_changed_itself && S_ISREG(at->st.st_mode) && at->st.st_nlink > 1) {
        mark_other_names(s, c, at->key, (int64_t)at->st.st_ino, for_other_names);
    }
    if (S_ISREG(at->st.st_mode)) {
        capture_regular(s, c, at, &known, mask);
    } else {
        record(s, c, at, &known, file_entry_read(s, at, NULL), fingerprint_of(&at->st));
    }
    file_entry_clear(&known.entry);
    return S_ISDIR(at->st.st_mode) && !is_same;
}

/* Records a path that a listing has found, unless its fingerprint is unchanged. Returns whether to enter it. */
static bool capture_listed(struct sync *s, struct location *at, void *ctx)
{
    struct capture *c = ctx;

    if (is_trusted(s, &at->st) && manifest_has_fingerprint(s, at)) {
        c->n_unchanged++;
    } else {
        capture_at(s, c, at, CHANGE_LISTED);
    }
    return S_ISDIR(at->st.st_mode) && watcher_add(s, at, &c->watcher);
}

/* Records the deletion of a path that the manifest has, if it is gone or excluded now. */
static void capture_if_missing(struct sync *s, const char *key, void *c)
{
    struct location at = {.key = key};

    if (skipped_is_unreadable(s, key)) {
        return;
    }
    if (!paths_is_excluded(s, key) && paths_locate(s, key, &at)) {
        close(at.parent);
    }
    if (!is_replicated_type(at.st.st_mode)) {
        capture_at(s, c, &at, IN_DELETE);
    }
    skipped_catch(s, key, SKIP_UNREADABLE);
}

/* Compares everything below a directory with the manifest, and watches it from now on. */
static void capture_below(struct sync *s, struct capture *c, struct location *at)
{
    int64_t n_known = manifest_count_below(s, at->key);

    c->has_listed = true;
    c->n_unchanged = 0;

    /* Watch before listing, so that a change in between has an event. */
    if (watcher_add(s, at, &c->watcher)) {
        paths_walk(s, at, capture_listed, c);
    }

    /* A listing does not show deletions. There are none if it has found every recorded path unchanged. */
    if (c->n_unchanged != n_known) {
        manifest_visit_below(s, at->key, capture_if_missing, c);
    }
}

/* Waits until the events of all visible changes in a directory are queued, by a read that needs the directory's lock.
 * The kernel queues the event of a rename or a deletion just after the change is visible, but before it unlocks the
 * directory. */
static void await_events_in(int directory)
{
    lseek(directory, 0, SEEK_END);
    syscall(SYS_getdents64, directory, &(char){0}, 1L);
}

/* Fails, and returns false, if the path's parent is on another file system or too deep. A flush can name a file in a
 * directory that is not replicated. */
static bool is_in_replicated_directory(struct sync *s, const struct location *at)
{
    const char *slash = strrchr(at->key, '/');
    char parent[KEY_SIZE];
    struct stat st;

    if (slash == NULL || fstat(at->parent, &st) != 0) {
        return true;
    }
    snprintf(parent, sizeof parent, "%.*s", (int)(slash - at->key), at->key);
    return paths_may_enter(s, parent, &st);
}

/* Does the work of capture_path, which deals with unreadable paths. */
static bool capture_key(struct sync *s, struct capture *c, const char *key, uint32_t mask)
{
    struct location at = {.key = key};
    bool is_new_directory;

    /* If a directory on the way is missing, the path is recorded as deleted. */
    if (!paths_locate(s, key, &at)) {
        capture_at(s, c, &(struct location){.key = key}, mask);
        return false;
    }
    if (!is_in_replicated_directory(s, &at)) {
        close(at.parent);
        return false;
    }
    is_new_directory = capture_at(s, c, &at, mask);
    if (is_new_directory || (S_ISDIR(at.st.st_mode) && (mask & CHANGE_BELOW) != 0)) {
        capture_below(s, c, &at);
    }
    paths_look(s, &at); /* an open file can lose its name, or get another, and then be written */
    c->has_read_link = S_ISREG(at.st.st_mode) && at.st.st_nlink > 1;

    /* The cut judges this read by the events that it drains next, so those must be in the queue by then. */
    await_events_in(at.parent);
    close(at.parent);
    return at.st.st_mode != 0 && paths_is_recorded(s, key);
}

/* Records the present state of one changed path in the manifest, or lists the path as skipped if it cannot be read. */
bool capture_path(struct sync *s, struct capture *c, const char *key, uint32_t mask)
{
    bool was_found;

    /* The path, or something below it, could not be read before, so the events do not tell all that has changed. */
    if (skipped_forget_unreadable(s, key)) {
        mask |= CHANGE_BELOW | CHANGE_DUE;
    }
    if (skipped_is_unreadable(s, key)) { /* a directory above it is */
        large_files_forget(&c->large, key);
        return false;
    }
    was_found = capture_key(s, c, key, mask);
    if (skipped_catch(s, key, SKIP_UNREADABLE)) {
        large_files_forget(&c->large, key);
    }
    return was_found;
}
