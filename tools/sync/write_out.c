#include "tools/sync/write_out.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/files/names.h"
#include "tools/sync/manifest.h"
#include "tools/sync/store.h"
#include "vfs/util/fd.h"
#include "vfs/util/sync_names.h"

#define IN_PLACE_BYTES (1 << 20)
#define UNWRITTEN_BYTES (8 << 20) /* the log's flushes queue behind what the kernel writes at once */
#define LOGGED_MAX 5U
#define OPEN_FLAGS (O_NOFOLLOW | O_NONBLOCK | O_NOCTTY | O_CLOEXEC)

static const struct file_entry nothing;

/* ---- setting aside ---- */

const char *set_aside_path(const struct sync *s, const struct sync_directory *d, char out[FULL_PATH_SIZE])
{
    const char *base = s->settings->base;

    snprintf(
        out, FULL_PATH_SIZE, "%s/" SET_ASIDE_NAME, names_share_device(d->path, s->settings->first) ? base : d->path);
    return out;
}

/* Creates the directories of `path` from `start` on. Returns the last, or -1. */
static int create_parents(char *path, size_t start)
{
    int parent = AT_FDCWD;

    for (char *slash = strchr(path + start, '/'); slash != NULL && parent != -1; slash = strchr(path, '/')) {
        int above = parent;

        *slash = '\0';
        parent =
            mkdirat(above, path, S_IRWXU) == 0 || errno == EEXIST ? openat(above, path, O_DIRECTORY | OPEN_FLAGS) : -1;
        *slash = '/';
        path = slash + 1;
        if (above >= 0) {
            int saved = errno;

            close(above);
            errno = saved;
        }
    }
    return parent;
}

static bool move_aside(struct sync *s, const struct location *at, time_t time_s, char to[FULL_PATH_SIZE])
{
    const struct sync_directory *d = paths_directory_of(s, at->key);
    size_t start = strlen(set_aside_path(s, d, to));
    size_t n = start + strftime(to + start, NAME_MAX, "/%Y-%m-%dT%H-%M-%SZ/", gmtime_r(&time_s, &(struct tm){0}));
    int parent, error = EEXIST;

    snprintf(to + n, FULL_PATH_SIZE - n, "%s%s", patterns_file_name(d->path), at->key + ROOT_KEY_LENGTH);
    parent = create_parents(to, start);
    if (parent < 0) {
        return false;
    }
    if (fstatat(parent, at->name, &(struct stat){0}, AT_SYMLINK_NOFOLLOW) != 0) {
        error = renameat(at->parent, at->name, parent, at->name) == 0 ? 0 : errno;
    }
    close(parent);
    errno = error;
    return error == 0;
}

static void set_aside(struct sync *s, struct write_out *w, struct location *at)
{
    char from[FULL_PATH_SIZE], to[FULL_PATH_SIZE];

    if (w->set_aside_s == 0) {
        w->set_aside_s = time(NULL);
    }
    while (!move_aside(s, at, w->set_aside_s, to)) {
        if (errno != EEXIST) {
            paths_fail(s, "set aside", at->key);
            return;
        }
        w->set_aside_s++;
    }
    at->st.st_mode = 0;
    if (++w->n_set_aside <= LOGGED_MAX) {
        log_warning("%s is not as the cluster has it, so it was set aside as %s%s", paths_full(s, at->key, from), to,
            w->n_set_aside == LOGGED_MAX ? ". More files may follow" : "");
    }
}

/* ---- writing ---- */

static mode_t permissions_of(const struct file_entry *e)
{
    return (mode_t)e->mode & (S_ISDIR(e->mode) ? ACCESSPERMS | S_ISGID | S_ISVTX : ACCESSPERMS);
}

static bool has_status(const struct stat *st, const struct file_entry *e)
{
    bool has_owner = geteuid() != 0 || (st->st_uid == e->uid && st->st_gid == e->gid);
    bool has_mode = st->st_mode == e->mode || (st->st_mode & ALLPERMS) == permissions_of(e);

    return has_owner && has_mode && (!S_ISREG(e->mode) || nanoseconds_of(st->st_mtim) == e->mtime_ns);
}

/* Root in a container may be unable to give a file away. */
static bool set_status(int fd, const struct file_entry *e)
{
    int64_t fraction = (e->mtime_ns % NS_PER_S + NS_PER_S) % NS_PER_S;
    const struct timespec times[] = {
        {.tv_nsec = UTIME_OMIT}, {e->mtime_ns / NS_PER_S - (e->mtime_ns % NS_PER_S < 0), fraction}};
    bool is_set = fchmod(fd, permissions_of(e)) == 0 && (!S_ISREG(e->mode) || futimens(fd, times) == 0);

    if (is_set && geteuid() == 0) {
        (void)!fchown(fd, (uid_t)e->uid, (gid_t)e->gid);
    }
    return is_set;
}

/* The file has the content `present`. It is closed. */
static void write_chunks(
    struct sync *s, const char *key, int fd, const struct file_entry *wanted, const struct file_entry *present)
{
    size_t n_shared = (size_t)((present->size < wanted->size ? present->size : wanted->size) / BLOCK_BYTES);
    int64_t offset = 0;

    for (size_t i = 0; i < file_entry_n_chunks(wanted) && sync_tend(s); i++) {
        const uint8_t *hash = wanted->content + i * HASH_BYTES;
        size_t n = chunk_length(wanted->size - offset);
        bool is_there = i < n_shared && i < file_entry_n_chunks(present) &&
                        memcmp(hash, present->content + i * HASH_BYTES, HASH_BYTES) == 0;

        if (!is_there && sync_store_read_chunk(s, hash, n) && !fd_write_all(fd, s->block, n, offset)) {
            paths_fail(s, "write", key);
        }
        offset += (int64_t)n;
        if (!is_there && offset % UNWRITTEN_BYTES == 0) {
            sync_file_range(fd, 0, offset, SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE);
        }
    }
    if (sync_ok(s) && ((present->size > offset && ftruncate(fd, offset) != 0) || !set_status(fd, wanted))) {
        paths_fail(s, "write", key);
    }
    close(fd);
}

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

/* Somebody may have changed what is there while a large file was written. */
static void replace(struct sync *s, struct write_out *w, struct location *at, const struct file_entry *wanted)
{
    int64_t judged = fingerprint_of(&at->st);

    unlinkat(at->parent, PARTIAL_NAME, 0);
    write_partial(s, at, wanted);
    if (paths_look(s, at) && at->st.st_mode != 0 && fingerprint_of(&at->st) != judged) {
        set_aside(s, w, at);
    }
    if (sync_ok(s) && renameat(at->parent, PARTIAL_NAME, at->parent, at->name) != 0) {
        paths_fail(s, "replace", at->key);
    }
    if (!sync_ok(s)) {
        unlinkat(at->parent, PARTIAL_NAME, 0);
    }
}

/* So a line that is appended to a long log costs little. Returns false if the file has to be replaced. */
static bool change_in_place(
    struct sync *s, const struct location *at, const struct file_entry *wanted, const struct file_entry *present)
{
    bool is_own = at->st.st_nlink == 1 && (geteuid() == 0 || geteuid() == at->st.st_uid);
    struct stat st;
    int fd;

    if (!S_ISREG(at->st.st_mode) || !S_ISREG(wanted->mode) || !is_own || present->size < IN_PLACE_BYTES ||
        file_entry_n_chunks(wanted) == 0 || memcmp(wanted->content, present->content, HASH_BYTES) != 0) {
        return false;
    }
    fd = openat(at->parent, at->name, O_WRONLY | OPEN_FLAGS);
    if (fd < 0) {
        return false;
    }
    if (fstat(fd, &st) != 0 || fingerprint_of(&st) != fingerprint_of(&at->st)) {
        close(fd);
        return false;
    }
    write_chunks(s, at->key, fd, wanted, present);
    return true;
}

/* A volume's top directory often belongs to another user. */
static void write_directory(struct sync *s, const struct location *at, const struct file_entry *wanted)
{
    bool exists = mkdirat(at->parent, at->name, S_IRWXU) == 0 || errno == EEXIST;
    int fd = exists ? openat(at->parent, at->name, O_DIRECTORY | OPEN_FLAGS) : -1;

    if (fd < 0 || (!set_status(fd, wanted) && errno != EPERM)) {
        paths_fail(s, "create", at->key);
    }
    if (fd >= 0) {
        close(fd);
    }
}

/* ---- deciding ---- */

static bool remove_child(struct sync *s, struct location *at, void *w)
{
    write_out_entry(s, w, at->key, &nothing);
    return false;
}

static void remove_present(struct sync *s, struct write_out *w, struct location *at)
{
    if (S_ISDIR(at->st.st_mode)) {
        paths_walk(s, at, remove_child, w);
    }
    if (!sync_ok(s)) {
        return;
    }
    if (unlinkat(at->parent, at->name, S_ISDIR(at->st.st_mode) ? AT_REMOVEDIR : 0) == 0 || errno == ENOENT) {
        at->st.st_mode = 0;
    } else if (errno != ENOTEMPTY) {
        paths_fail(s, "delete", at->key);
    }
}

/* Returns the content that is there, if it is the manifest's or the wanted one. */
static struct file_entry recognise(struct sync *s, struct location *at, const struct file_entry *wanted)
{
    struct file_record known = manifest_get(s, at->key);
    struct file_entry present = nothing;
    bool may_be_either =
        !S_ISREG(at->st.st_mode) || at->st.st_size == known.entry.size || at->st.st_size == wanted->size;

    if (known.fingerprint == fingerprint_of(&at->st)) {
        return known.entry;
    }
    if (may_be_either) {
        present = file_entry_read(s, at, NULL);
    }
    if (!file_entry_has_same_content(&present, &known.entry) && !file_entry_has_same_content(&present, wanted)) {
        file_entry_clear(&present);
    }
    file_entry_clear(&known.entry);
    return present;
}

static void change(struct sync *s, struct write_out *w, struct location *at, const struct file_entry *wanted,
    const struct file_entry *present)
{
    bool changes_type = wanted->mode == 0 || S_ISDIR(wanted->mode) != S_ISDIR(at->st.st_mode);

    if (at->st.st_mode != 0 && present->mode == 0 && !S_ISDIR(at->st.st_mode)) {
        set_aside(s, w, at);
    } else if (at->st.st_mode != 0 && changes_type) {
        remove_present(s, w, at);
    }
    if (!sync_ok(s) || wanted->mode == 0) {
        return;
    }
    if (S_ISDIR(wanted->mode)) {
        write_directory(s, at, wanted);
    } else if (!change_in_place(s, at, wanted, present)) {
        replace(s, w, at, wanted);
    }
}

/* The program may have made the parent read-only. */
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

static void write_out_at(struct sync *s, struct write_out *w, struct location *at, const struct file_entry *wanted)
{
    struct file_entry present = recognise(s, at, wanted);
    bool is_foreign = at->st.st_mode != 0 && present.mode == 0;
    bool is_right = wanted->mode != 0 && file_entry_has_same_content(&present, wanted) && has_status(&at->st, wanted);
    bool stays = is_foreign && (w->keeps_local || (wanted->mode == 0 && !is_replicated_type(at->st.st_mode)));

    if (sync_ok(s) && !is_right && !stays) {
        change_in_any_parent(s, w, at, wanted, &present);
        paths_look(s, at);
    }
    if (wanted->mode != 0) {
        manifest_put(s, at, wanted, !stays, false);
    } else {
        manifest_delete(s, at->key);
    }
    file_entry_clear(&present);
}

void write_out_entry(struct sync *s, struct write_out *w, const char *key, const struct file_entry *wanted)
{
    bool removes_root = strchr(key, '/') == NULL && !S_ISDIR(wanted->mode);
    struct location at;

    if (paths_directory_of(s, key) == NULL || removes_root) {
        return;
    }
    if (paths_is_excluded(s, key) || paths_is_dusts(s, key)) {
        manifest_delete(s, key);
    } else if (paths_locate(s, key, &at)) {
        write_out_at(s, w, &at, wanted);
        close(at.parent);
    } else {
        w->lacks_parent = w->lacks_parent || wanted->mode != 0;
        manifest_delete(s, key);
    }
}
