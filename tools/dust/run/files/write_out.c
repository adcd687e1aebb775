#include "tools/dust/run/files/write_out.h"

#include <assert.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>
#include <unistd.h>

#include "raft/identity/placement_lock.h"
#include "tools/dust/run/database_file/operations.h"
#include "tools/dust/run/files/chunks.h"
#include "tools/dust/run/files/crash_remains.h"
#include "tools/dust/run/files/former_files.h"
#include "tools/dust/run/files/manifest.h"
#include "tools/dust/run/files/skipped.h"
#include "tools/dust/run/files/stored_rights.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/fd.h"
#include "vfs/util/tree.h"

#define IN_PLACE_BYTES (1 << 20)
#define UNWRITTEN_BYTES (8 << 20) /* the log's flushes queue behind what the kernel writes at once */
#define OPEN_FLAGS (O_NOFOLLOW | O_NONBLOCK | O_NOCTTY | O_CLOEXEC)

static const struct file_entry nothing;

/* ---- writing ---- */

static bool has_time(const struct stat *st, const struct file_entry *e)
{
    return !S_ISREG(e->mode) || nanoseconds_of(st->st_mtim) == e->mtime_ns;
}

/* Gives an open file the entry's time and rights. The time comes first, because the file may get another owner. */
bool write_out_status(int fd, const struct file_entry *e)
{
    int64_t fraction = (e->mtime_ns % NS_PER_S + NS_PER_S) % NS_PER_S;
    const struct timespec times[] = {
        {.tv_nsec = UTIME_OMIT}, {e->mtime_ns / NS_PER_S - (e->mtime_ns % NS_PER_S < 0), fraction}};
    struct file_rights rights;

    if (S_ISREG(e->mode) && futimens(fd, times) != 0) {
        return false;
    }
    stored_rights_decode(e, &rights);
    return file_rights_set(fd, &rights);
}

/* The portion before the one that ends at `end` is on the disk. Nobody reads it here, and the next one can use its memory. */
static void uncache_previous_portion(int fd, int64_t end)
{
    int64_t start = end - 2 * (int64_t)UNWRITTEN_BYTES;

    if (start >= 0) {
        (void)posix_fadvise(fd, start, UNWRITTEN_BYTES, POSIX_FADV_DONTNEED);
    }
}

/* Changes an open file from the content `present` to `wanted`, sets its status, and closes it. It skips the blocks that
 * both share. */
static void write_chunks(
    struct sync *s, const char *key, int fd, const struct file_entry *wanted, const struct file_entry *present)
{
    size_t n_shared = (size_t)((present->size < wanted->size ? present->size : wanted->size) / BLOCK_BYTES);
    int64_t offset = 0, file_bytes = present->size;

    for (size_t i = 0; i < file_entry_n_chunks(wanted) && sync_keep_alive(s); i++) {
        const uint8_t *hash = wanted->content + i * HASH_BYTES;
        size_t n = chunk_length(wanted->size - offset);
        bool is_there = i < n_shared && i < file_entry_n_chunks(present) &&
                        memcmp(hash, present->content + i * HASH_BYTES, HASH_BYTES) == 0;

        /* Beyond the old end, a block of zeros stays a hole. */
        is_there = is_there || (offset >= present->size && memcmp(hash, block_hashes_of_zeros(s), HASH_BYTES) == 0);
        if (!is_there && chunks_read(s, hash, n) && !fd_write_all(fd, s->block, n, offset)) {
            paths_fail(s, "write", key);
        }
        offset += (int64_t)n;
        file_bytes = !is_there && offset > file_bytes ? offset : file_bytes;
        byte_progress_add(&s->writing, (int64_t)n);

        /* Have the kernel write the data in portions, so that the Raft log's flushes do not queue behind all of it. */
        if (!is_there && offset % UNWRITTEN_BYTES == 0) {
            sync_file_range(fd, 0, offset, SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE);
            uncache_previous_portion(fd, offset);
        }
    }
    if (sync_ok(s) && ((file_bytes != offset && ftruncate(fd, offset) != 0) || !write_out_status(fd, wanted))) {
        paths_fail(s, "write", key);
    }
    close(fd);
}

/* Creates the wanted file or link under PARTIAL_NAME, in the directory where it belongs. */
static void write_partial(struct sync *s, const struct location *at, const struct file_entry *wanted)
{
    int fd;

    if (S_ISLNK(wanted->mode)) {
        if (symlinkat((const char *)wanted->content, at->parent, PARTIAL_NAME) != 0) {
            paths_fail(s, "create", at->key);
        } else if (geteuid() == 0) {
            (void)!fchownat(at->parent, PARTIAL_NAME, (uid_t)wanted->uid, (gid_t)wanted->gid, AT_SYMLINK_NOFOLLOW);
        }
        return;
    }
    fd = openat(at->parent, PARTIAL_NAME, O_WRONLY | O_CREAT | O_EXCL | OPEN_FLAGS, S_IRUSR | S_IWUSR);
    if (fd < 0) {
        paths_fail(s, "create", at->key);
        return;
    }
    write_chunks(s, at->key, fd, wanted, &nothing);
}

/* The member places a database at a free path, or in an empty file, whenever it learns of one. This keeps it from that, and
 * returns false if it has just done so. The caller ends with placement_unlock. */
static bool lock_path(struct sync *s, struct write_out *w, const struct location *at, int *lock)
{
    *lock = placement_lock(s->settings->first, LOCK_EX);
    if (paths_is_dusts(s, at->key)) {
        w->has_postponed = true;
        return false;
    }
    return true;
}

/* Writes a file or a link under a temporary name, and renames it into place. */
static void replace(struct sync *s, struct write_out *w, struct location *at, const struct file_entry *wanted)
{
    int64_t judged = fingerprint_of(&at->st);
    bool is_free;
    int lock;

    unlinkat(at->parent, PARTIAL_NAME, 0);
    write_partial(s, at, wanted);

    /* Somebody may have changed what is there while a large file was written. That change is set aside. */
    is_free = lock_path(s, w, at, &lock);
    if (is_free && paths_look(s, at) && at->st.st_mode != 0 && fingerprint_of(&at->st) != judged) {
        set_aside(s, &w->set_aside, at);
    }
    if (is_free && sync_ok(s) && renameat(at->parent, PARTIAL_NAME, at->parent, at->name) != 0) {
        paths_fail(s, "replace", at->key);
    }
    placement_unlock(lock);
    if (!is_free || !sync_ok(s)) {
        unlinkat(at->parent, PARTIAL_NAME, 0);
    }
}

static bool shares_a_block(const struct file_entry *a, const struct file_entry *b)
{
    size_t n_blocks = (size_t)((a->size < b->size ? a->size : b->size) / BLOCK_BYTES);

    for (size_t i = 0; i < n_blocks && i < file_entry_n_chunks(a) && i < file_entry_n_chunks(b); i++) {
        if (memcmp(a->content + i * HASH_BYTES, b->content + i * HASH_BYTES, HASH_BYTES) == 0) {
            return true;
        }
    }
    return false;
}

static bool is_mount(const struct location *at)
{
    struct statx st;

    return statx(at->parent, at->name, AT_SYMLINK_NOFOLLOW, 0, &st) == 0 &&
           (st.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0;
}

/* Opens the very file that was judged, if nobody else's file would change with it. Otherwise -1. */
static int open_own(const struct location *at, int access_mode)
{
    bool is_own = at->st.st_nlink == 1 && (geteuid() == 0 || geteuid() == at->st.st_uid);
    int fd = is_own && S_ISREG(at->st.st_mode) ? openat(at->parent, at->name, access_mode | OPEN_FLAGS) : -1;
    struct stat st;

    if (fd >= 0 && (fstat(fd, &st) != 0 || fingerprint_of(&st) != fingerprint_of(&at->st))) {
        close(fd);
        return -1;
    }
    return fd;
}

/* Overwrites only the blocks that differ, so that a small write into a large file costs little. A mounted file is
 * changed this way too, because no rename can replace it. Returns false if the file has to be replaced. */
static bool change_in_place(
    struct sync *s, const struct location *at, const struct file_entry *wanted, const struct file_entry *present)
{
    int fd;

    if (!S_ISREG(at->st.st_mode) || !S_ISREG(wanted->mode)) {
        return false;
    }

    /* With new rights, the new content must not be there under the old ones, nor the other way round. */
    if (!(present->size >= IN_PLACE_BYTES && shares_a_block(wanted, present) &&
            stored_rights_are_equal(wanted, present)) &&
        !is_mount(at)) {
        return false;
    }
    fd = open_own(at, O_WRONLY);
    if (fd >= 0) {
        write_chunks(s, at->key, fd, wanted, present);
    }
    return fd >= 0;
}

/* Sets the status of a file that has the right content. Returns false if it has to be replaced. A mounted one cannot
 * be, and keeps its status. */
static bool change_status(const struct location *at, const struct file_entry *wanted)
{
    int fd;
    bool is_set;

    if (is_mount(at)) {
        return true;
    }
    fd = open_own(at, O_RDONLY);
    if (fd < 0) {
        return false;
    }
    is_set = write_out_status(fd, wanted);
    close(fd);
    return is_set;
}

/* Opens a directory, and first restores the owner's rights if the program has taken them away. */
static int open_directory(const struct location *at)
{
    int fd = openat(at->parent, at->name, O_DIRECTORY | OPEN_FLAGS);

    if (fd >= 0 || errno != EACCES) {
        return fd;
    }
    (void)!fchmodat(at->parent, at->name, S_IRWXU, AT_SYMLINK_NOFOLLOW);
    return openat(at->parent, at->name, O_DIRECTORY | OPEN_FLAGS);
}

/* Creates a directory if it is missing, and sets its status. */
static void write_directory(struct sync *s, const struct location *at, const struct file_entry *wanted)
{
    bool exists = mkdirat(at->parent, at->name, S_IRWXU) == 0 || errno == EEXIST;
    int fd = exists ? open_directory(at) : -1;

    /* Being unable to set the status is no failure: a volume's top directory often belongs to another user, and a mount
     * may be read-only. */
    if (fd < 0 || (!write_out_status(fd, wanted) && errno != EPERM && !(errno == EROFS && is_mount(at)))) {
        paths_fail(s, "create", at->key);
    }
    fd_close(fd);
}

/* ---- deciding ---- */

static bool remove_child(struct sync *s, struct location *at, void *w)
{
    write_out_entry(s, w, at->key, &nothing);
    return false;
}

/* Sets aside the excluded and special files that are left in a deleted directory. dust's own files stay. */
static void set_aside_excluded(struct sync *s, struct write_out *w, const struct location *directory)
{
    DIR *stream = tree_open_at(directory->parent, directory->name, OPEN_FLAGS);
    char key[KEY_SIZE];

    if (stream == NULL) {
        return;
    }
    for (const struct dirent *d; sync_ok(s) && (d = readdir(stream)) != NULL;) {
        struct location at = {.key = key, .name = d->d_name, .parent = dirfd(stream)};

        snprintf(key, sizeof key, "%s/%s", directory->key, d->d_name);
        if (paths_directory_of(s, key) == NULL || paths_holds_dusts(s, key) || !paths_look(s, &at)) {
            continue;
        }
        if (at.st.st_mode != 0 && (paths_is_excluded(s, key) || !is_replicated_type(at.st.st_mode))) {
            set_aside(s, &w->set_aside, &at);
        }
    }
    closedir(stream);
}

/* Removes what was never replicated from a directory, if the store has a tombstone or a file in its place. The program
 * has deleted the directory, and may take its name for free. The files of dropped databases go where the holder has put
 * its own. */
static void clear_deleted_directory(struct sync *s, struct write_out *w, const struct location *at)
{
    const struct file_rules rules = {.patterns = s->settings->patterns, .member = s->settings->first};
    char path[FULL_PATH_SIZE];

    if (!sql_run(&s->store, "SELECT mode & 61440 != 16384 FROM entry WHERE path = ?", "k", at->key)) {
        return;
    }
    set_aside_excluded(s, w, at);
    if (path_below(paths_full(s, at->key, path), s->settings->first) == NULL) {
        (void)files_rmdir(&rules, path);
    }
}

/* Returns 0 or an errno value. */
static int unlink_present(const struct location *at)
{
    if (unlinkat(at->parent, at->name, S_ISDIR(at->st.st_mode) ? AT_REMOVEDIR : 0) == 0 || errno == ENOENT) {
        return 0;
    }
    return errno;
}

/* Deletes a file or an empty directory under the placement lock, because a new data directory is empty for a moment.
 * Returns 0 or an errno value, which is ENOTEMPTY if the path is dust's. */
static int unlink_unless_dusts(struct sync *s, struct write_out *w, const struct location *at)
{
    int lock, error = ENOTEMPTY;

    if (lock_path(s, w, at, &lock)) {
        error = unlink_present(at);
    }
    placement_unlock(lock);
    return error;
}

/* Deletes what is at a path. A directory is emptied first, and stays without a failure if it still has databases. */
static void remove_present(struct sync *s, struct write_out *w, struct location *at)
{
    int error = unlink_unless_dusts(s, w, at);

    if (error == ENOTEMPTY && paths_is_dusts(s, at->key)) {
        return;
    }

    /* Each child is judged by itself, so a file that dust does not know is not deleted with its directory. */
    if (error != 0 && S_ISDIR(at->st.st_mode)) {
        paths_walk(s, at, remove_child, w);
        error = unlink_present(at);
    }

    /* The walk has passed over what is excluded or dust's. */
    if (error == ENOTEMPTY && sync_ok(s)) {
        clear_deleted_directory(s, w, at);
        error = unlink_present(at);
    }
    if (error == 0) {
        at->st.st_mode = 0;
    } else if (error != ENOTEMPTY) {
        errno = error;
        paths_fail(s, "delete", at->key);
    }
}

/* Returns the content that is there, if it is the manifest's or the wanted one. */
static struct file_entry recognise(struct sync *s, struct location *at, const struct file_entry *wanted)
{
    struct file_record known = manifest_get(s, at->key);
    struct file_entry present = nothing;
    /* A file of any other size cannot match, and need not be read. */
    bool may_be_either =
        !S_ISREG(at->st.st_mode) || at->st.st_size == known.entry.size || at->st.st_size == wanted->size;

    if (fingerprint_matches(known.fingerprint, &at->st)) {
        return known.entry;
    }
    if (may_be_either) {
        present = file_entry_read(s, at, NULL);
    }
    if (sync_is_path_failure(s)) { /* a file that cannot be read can still be set aside */
        s->error.code = DUST_OK;
        file_entry_clear(&present);
    }
    if (!file_entry_has_same_content(&present, &known.entry) && !file_entry_has_same_content(&present, wanted)) {
        file_entry_clear(&present);
    }
    file_entry_clear(&known.entry);
    return present;
}

static void set_aside_unless_dusts(struct sync *s, struct write_out *w, struct location *at)
{
    int lock;

    if (lock_path(s, w, at, &lock)) {
        set_aside(s, &w->set_aside, at);
    }
    placement_unlock(lock);
}

static void keep_unless_dusts(struct sync *s, struct write_out *w, struct location *at, const struct file_entry *wanted,
    const struct file_entry *present)
{
    int lock;

    if (lock_path(s, w, at, &lock)) {
        former_files_keep(s, at, present, wanted);
    }
    placement_unlock(lock);
}

/* Turns what is at a path into the wanted entry, in the cheapest way that loses nothing. `present` is the result of
 * `recognise`. */
static void change(struct sync *s, struct write_out *w, struct location *at, const struct file_entry *wanted,
    const struct file_entry *present)
{
    bool changes_type = wanted->mode == 0 || S_ISDIR(wanted->mode) != S_ISDIR(at->st.st_mode);
    bool may_destroy = present->mode != 0 && !(w->keeps_deleted && wanted->mode == 0);

    w->has_removed = w->has_removed || (S_ISREG(at->st.st_mode) && changes_type);
    if (may_destroy && !S_ISDIR(at->st.st_mode)) {
        keep_unless_dusts(s, w, at, wanted, present);
    }

    /* First clear the path. Content that dust does not know may be the only copy, so it is set aside and not
     * deleted. */
    if (at->st.st_mode != 0 && !may_destroy && !S_ISDIR(at->st.st_mode)) {
        set_aside_unless_dusts(s, w, at);
    } else if (at->st.st_mode != 0 && changes_type) {
        remove_present(s, w, at);
    }
    if (!sync_ok(s) || wanted->mode == 0 || (at->st.st_mode != 0 && paths_is_dusts(s, at->key))) {
        return;
    }
    if (S_ISDIR(wanted->mode)) {
        write_directory(s, at, wanted);
        return;
    }

    /* Try to change only the status, then only some blocks, and last replace the whole file. */
    if (file_entry_has_same_content(present, wanted) && change_status(at, wanted)) {
        return;
    }
    if (!change_in_place(s, at, wanted, present)) {
        assert(at->st.st_mode == 0 || present->mode != 0 || S_ISDIR(at->st.st_mode));
        replace(s, w, at, wanted);
    }
}

/* Calls `change` with the parent directory writable, because the program may have made that read-only. */
static void change_in_any_parent(struct sync *s, struct write_out *w, struct location *at,
    const struct file_entry *wanted, const struct file_entry *present)
{
    struct stat parent;
    bool is_closed = strcmp(at->name, ".") != 0 && fstat(at->parent, &parent) == 0 && (parent.st_mode & S_IWUSR) == 0;

    if (is_closed) {
        fchmod(at->parent, parent.st_mode | S_IWUSR);
    }
    change(s, w, at, wanted, present);
    if (is_closed) {
        fchmod(at->parent, parent.st_mode);
    }
}

/* Returns whether dust can create nothing in the key's directory of --files, and has nothing there yet. On a disk where
 * dust can create nothing, the program would start without any of its files. */
static bool is_disk_unwritable(struct sync *s, const char *key)
{
    const struct sync_directory *d = paths_directory_of(s, key);

    return faccessat(d->fd, ".", W_OK, AT_EACCESS) != 0 && manifest_count_below(s, d->key) == 0;
}

/* Turns a failure of one path into a skipped path, so that the pass goes on. `lacks_content`: the stored entry is not
 * in place, and not only its mode or its time. */
static void skip_if_path_failed(struct sync *s, const struct location *at, bool lacks_content)
{
    struct err failure = s->error;

    if (!sync_is_path_failure(s)) {
        return;
    }

    /* No query runs while an error is set, so it is cleared for the check, and then restored. */
    s->error.code = DUST_OK;
    if (lacks_content && is_disk_unwritable(s, at->key)) {
        err_set(&s->error, DUST_IO, "%s. Give the directory to the user of `dust run`", failure.text);
        return;
    }
    s->error = failure;
    if (lacks_content) {
        skipped_catch_unwritten(s, at->key, fingerprint_of(&at->st));
    } else {
        skipped_catch(s, at->key, SKIP_LEFT);
    }
}

/* Deletes a file that a crash has left with only a part of the stored content. Returns whether it has done so. */
static bool delete_if_torn(struct sync *s, struct write_out *w, struct location *at, const struct file_entry *wanted)
{
    bool is_torn;
    int lock;

    unlinkat(at->parent, PARTIAL_NAME, 0);
    if (S_ISREG(wanted->mode) && at->st.st_size != 0 && at->st.st_size <= wanted->size &&
        faccessat(at->parent, ".", W_OK, AT_EACCESS) == 0) {
        write_partial(s, at, wanted);
    }
    is_torn =
        lock_path(s, w, at, &lock) && crash_remains_is_torn(at, PARTIAL_NAME) && unlinkat(at->parent, at->name, 0) == 0;
    placement_unlock(lock);
    unlinkat(at->parent, PARTIAL_NAME, 0);
    if (is_torn) {
        w->has_removed = true;
        paths_look(s, at);
    }
    return is_torn;
}

/* As `recognise`, but it also knows the content of other paths, and what a crash leaves of dust's own copies. */
static struct file_entry recognise_after_crash(
    struct sync *s, struct write_out *w, struct location *at, const struct file_entry *wanted)
{
    struct file_entry present = recognise(s, at, wanted);

    /* A file that was only renamed or copied here, as by logrotate, has nothing that could be lost. */
    if (present.mode == 0 && !w->keeps_local && !w->keeps_deleted) {
        present = manifest_find_copy(s, at);
    }
    if (present.mode != 0 || w->keeps_local || !crash_remains_may_be_torn(s, at) || delete_if_torn(s, w, at, wanted)) {
        return present;
    }
    return crash_remains_is_outdated(s, at) ? file_entry_read(s, at, NULL) : present;
}

/* Returns whether the file has a list that a release before 0.9.0 has stored as its mode alone. To remove the list would give the
 * mask's rights to the group. */
static bool has_unstored_list(struct sync *s, const struct location *at, const struct file_entry *wanted)
{
    struct file_entry local = {.mode = 0};
    struct file_record known;
    bool is_unstored;

    if (wanted->mode_text != NULL || at->st.st_mode != wanted->mode || at->st.st_gid != wanted->gid) {
        return false;
    }
    if (!sql_run(&s->manifest, "SELECT 1 FROM upgraded WHERE path = ?", "k", at->key)) {
        return false;
    }
    known = manifest_get(s, at->key);
    file_entry_set_status(&local, at);
    is_unstored = stored_rights_are_equal(&known.entry, wanted) && local.mode_text != NULL;
    file_entry_clear(&known.entry);
    file_entry_clear(&local);
    return is_unstored;
}

/* Makes a located path what the store says, unless a local file is to stay, and updates its record. */
static void write_out_at(struct sync *s, struct write_out *w, struct location *at, const struct file_entry *wanted)
{
    struct file_entry present = recognise_after_crash(s, w, at, wanted);
    bool is_foreign = at->st.st_mode != 0 && present.mode == 0;
    bool has_content = wanted->mode != 0 && file_entry_has_same_content(&present, wanted);
    bool stays = is_foreign && (w->keeps_local || (wanted->mode == 0 && !is_replicated_type(at->st.st_mode)));
    bool is_current = has_content && has_time(&at->st, wanted);

    if (is_current && !file_entry_has_rights(wanted, at)) {
        is_current = false;
        stays = has_unstored_list(s, at, wanted);
    }
    if (sync_ok(s) && !is_current && !stays) {
        change_in_any_parent(s, w, at, wanted, &present);
        paths_look(s, at);
    }
    if (has_content) { /* the manifest gets the entry all the same */
        skip_if_path_failed(s, at, false);
    }

    /* A local file that stays gets the stored entry but no fingerprint, so that the next scan or cut reads it. */
    if (wanted->mode != 0) {
        manifest_put(s, at, wanted, stays ? FINGERPRINT_NONE : fingerprint_of(&at->st), false);
    } else {
        manifest_delete(s, at->key);
    }
    file_entry_clear(&present);
}

/* Makes the path of one key match its stored entry, unless it is excluded or dust's, and updates the manifest. */
void write_out_entry(struct sync *s, struct write_out *w, const char *key, const struct file_entry *wanted)
{
    bool removes_root = strchr(key, '/') == NULL && !S_ISDIR(wanted->mode);
    struct location at = {.key = key};

    /* The key comes from a table that the program's user can write, so it may be malformed. */
    if (paths_directory_of(s, key) == NULL || removes_root || !sync_ok(s)) {
        return;
    }
    skipped_forget(s, key);
    if (paths_is_excluded(s, key)) {
        manifest_delete(s, key);
    } else if (paths_is_dusts(s, key)) {
        w->has_postponed = w->has_postponed || wanted->mode != 0;
        manifest_delete(s, key);
    } else if (paths_locate(s, key, &at)) {
        write_out_at(s, w, &at, wanted);
        close(at.parent);

        /* A database has taken the path meanwhile, so the entry was not written after all. */
        if (w->has_postponed && paths_is_dusts(s, key)) {
            manifest_delete(s, key);
        }
    } else {
        /* A directory on the way may be missing. follow_scan then writes the entry again, after it has restored
         * that. */
        w->lacks_parent = w->lacks_parent || (wanted->mode != 0 && sync_ok(s));
        manifest_delete(s, key);
    }
    skip_if_path_failed(s, &at, wanted->mode != 0);
}

/* Saves the stored version of a file among those that were set aside, if the local file is about to replace it. */
void write_out_copy_aside(struct sync *s, struct write_out *w, const char *key, const struct file_entry *stored)
{
    struct file_entry present;
    struct location at;

    if (!paths_locate(s, key, &at)) {
        skipped_catch(s, key, SKIP_UNREADABLE);
        return;
    }
    present = recognise(s, &at, stored);
    if (present.mode == 0) {
        unlinkat(at.parent, PARTIAL_NAME, 0);
        write_partial(s, &at, stored);
        at.name = PARTIAL_NAME;
        if (paths_look(s, &at)) {
            set_aside(s, &w->set_aside, &at);
        }
        unlinkat(at.parent, PARTIAL_NAME, 0);
    }
    file_entry_clear(&present);
    close(at.parent);
    skipped_catch(s, key, SKIP_LEFT);
}
