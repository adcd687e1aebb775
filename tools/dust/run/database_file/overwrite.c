#include "tools/dust/run/database_file/overwrite.h"

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/run/database_file/cluster.h"
#include "tools/dust/run/database_file/content.h"
#include "tools/dust/run/database_file/late_arrivals.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/database_file/settle.h"
#include "tools/dust/run/database_file/staging.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/placeholder.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/acl.h"

#define ATTEMPTS 8
#define OPEN_AGAIN (-2)

struct opening {
    const struct file_rules *rules;
    struct pending note;
    int flags, fd, slot;
    bool has_watcher;
    char first[REAL_PATH_SIZE], staged[PENDING_NAME_SIZE];
};

static bool has_database(const char *path)
{
    return names_is_member(path) && !placeholder_exists(path);
}

/* ---- over a database ---- */

/* The watcher truncates the file, once it has the write lock. */
static bool hold_staged(struct opening *o, int flags)
{
    o->fd = open(o->staged, (o->flags & ~(O_CREAT | O_EXCL | O_TRUNC)) | flags | O_NOFOLLOW | O_CLOEXEC, 0600);
    o->slot = o->fd >= 0 ? pending_hold(o->fd) : -1;
    return o->slot >= 0;
}

/* Only the program that has begun a partial file continues it. */
static bool resume_partial(const struct opening *o, const struct pending *earlier)
{
    char partial[PENDING_NAME_SIZE];

    pending_name(o->first, o->note.path, PENDING_PARTIAL, partial);
    if (earlier->run == o->note.run && rename(partial, o->staged) == 0) {
        return true;
    }
    unlink(partial);
    return false;
}

/* A hole of the database's size, so that a program which only opens the file changes nothing. */
static bool create_staged(struct opening *o)
{
    struct stat st;

    unlink(o->staged);
    if (stat(o->note.path, &st) != 0 || !hold_staged(o, O_CREAT | O_EXCL)) {
        return false;
    }
    if (truncate(o->staged, st.st_size > 0 ? st.st_size : 1) != 0) {
        return false;
    }
    ownership_copy(o->note.path, o->fd);
    return true;
}

/* Opens and holds the staging file, which it creates unless an earlier open has left one. It starts a watcher if one is
 * needed. The caller has settle_lock. */
static int stage(struct opening *o)
{
    char note[PENDING_NAME_SIZE];
    struct pending earlier;
    bool is_continued;

    /* The file may be gone if its watcher is ending. The caller then begins again. */
    if (pending_is_watched(o->staged)) {
        o->has_watcher = true;
        return hold_staged(o, 0) || errno == ENOENT ? 0 : errno;
    }

    /* An earlier note leads to a partial file, or to a staging file without a watcher. The latter keeps its counter,
     * because its content is based on that version. */
    is_continued = pending_read(pending_name(o->first, o->note.path, "", note), &earlier);
    if (is_continued && resume_partial(o, &earlier)) {
        o->has_watcher = true;
    } else if (is_continued && access(o->staged, F_OK) == 0) {
        o->note.counter = earlier.counter;
    } else {
        is_continued = false;
    }
    if (!(is_continued ? hold_staged(o, 0) : create_staged(o)) || !pending_write(o->first, &o->note)) {
        return errno;
    }
    return o->has_watcher ? staging_watch(o->rules, o->first, &o->note, o->slot) : 0;
}

/* Gives the staging file the database's rights, which may have changed since it was created. Otherwise the
 * commit would bring the old mode back, and `cp -p` could skip its chown because of the old owner. */
static void follow_database_permissions(const struct opening *o)
{
    struct stat database, staged;

    if (stat(o->note.path, &database) != 0 || fstat(o->fd, &staged) != 0) {
        return;
    }

    /* The mode 0 marks a failure (staging_remove). */
    if ((staged.st_mode & 0777) == 0) {
        return;
    }
    if (staged.st_mode != database.st_mode || staged.st_uid != database.st_uid || staged.st_gid != database.st_gid ||
        acl_exists(o->staged) || acl_exists(o->note.path)) {
        ownership_copy(o->note.path, o->fd);
    }
}

/* Opens the staging file, and tells its watcher of the open. Returns OPEN_AGAIN if that watcher has ended meanwhile. */
static int stage_and_tell(struct opening *o)
{
    int notes = settle_lock(o->first, true);
    int error = notes >= 0 ? stage(o) : errno;
    struct stat st;

    if (error == 0 && o->fd >= 0 && (o->flags & O_TRUNC) != 0) {
        follow_database_permissions(o);
    }
    if (notes >= 0) {
        settle_unlock(o->first, notes);
    }
    if (error != 0) {
        log_notice("cannot prepare to overwrite %s: %s: %s", o->note.path, o->staged, strerror(error));
        return error;
    }
    if (!o->has_watcher) {
        return 0;
    }
    if (o->fd < 0) { /* the watcher is ending */
        (void)pending_tell(o->staged, (struct pending_message){.event = PENDING_POLL});
        return OPEN_AGAIN;
    }
    error = pending_tell(o->staged, (struct pending_message){PENDING_OPEN, o->flags, o->rules->caller, o->slot});
    return error == PENDING_UNWATCHED || fstat(o->fd, &st) != 0 || st.st_nlink == 0 ? OPEN_AGAIN : error;
}

/* Notes the database's change counter, and decides whether the open needs a watcher. `touch` and an open for appending
 * cannot give a database with content another one, and need not hold up its writers. */
static int read_database(struct opening *o)
{
    struct content c;
    int error = content_open(&c, o->rules, o->note.path);

    if (error == 0) {
        content_refresh(&c);
    }
    o->note.counter = c.counter;
    o->has_watcher = (o->flags & O_TRUNC) != 0 || (o->flags & (O_APPEND | O_NONBLOCK)) == 0 ||
                     ((o->flags & O_APPEND) != 0 && c.is_blank);
    content_close(&c);
    return error;
}

static int check_truncation(const struct file_rules *rules, const char *path, bool is_missing)
{
    int error = is_missing ? cluster_confirm_free(rules, path) : cluster_confirm(rules, path);

    return error == 0 && late_arrivals_has(rules->member, rules->run, path) ? cluster_refuse_unknown(path) : error;
}

/* Opens a database's path for writing, which gives the program a staging file. */
static int open_staged(struct opening *o, bool was_missing)
{
    const char *path = o->note.path;
    bool is_deleted = names_is_deleted(path);
    int error;

    /* The kernel never sees this open of the path, so its checks are made here. */
    if (is_deleted && (o->flags & O_CREAT) == 0) {
        return ENOENT;
    }
    if (!is_deleted && (o->flags & (O_CREAT | O_EXCL)) == (O_CREAT | O_EXCL)) {
        return EEXIST;
    }
    if (faccessat(AT_FDCWD, path, W_OK, AT_EACCESS) != 0) {
        return errno;
    }

    /* A deleted first database is missing for the program, so its new file begins empty. */
    o->flags |= is_deleted ? O_TRUNC : 0;
    error = (o->flags & O_TRUNC) != 0 ? check_truncation(o->rules, path, is_deleted || was_missing) : 0;
    if (error == 0) {
        error = read_database(o);
    }
    if (error != 0) {
        return error;
    }
    pending_name(first_database(path, o->first), path, PENDING_STAGED, o->staged);
    error = stage_and_tell(o);
    if (error == 0 && is_deleted) {
        unlink(DATA_FILE(path, DATA_DELETED));
    }
    return error;
}

/* ---- under a new name ---- */

static int hold_in_place(struct opening *o, const char *first, mode_t mode)
{
    const char *path = o->note.path;
    bool is_new = access(path, F_OK) != 0;

    if (has_database(path)) {
        return OPEN_AGAIN;
    }
    o->fd = open(path, o->flags | O_NOFOLLOW | O_CLOEXEC, mode);
    if (o->fd < 0 || (is_new && fchmod(o->fd, mode) != 0)) {
        return errno;
    }
    return pending_begin(first, &o->note, o->fd) ? 0 : errno;
}

/* The lock keeps the file from being imported between two of its pieces just as it is opened. */
static int open_in_place(struct opening *o, mode_t mode)
{
    const char *first = settle_member_for(o->rules, o->note.path);
    int notes = first != NULL ? settle_lock(first, false) : -1;
    int error = hold_in_place(o, first, mode);

    if (notes >= 0) {
        settle_unlock(first, notes);
    }
    return error;
}

/* Opens a path that the program is about to give a new content. Over a database it gets a staging file, and under a new
 * name the file itself, with a note for its import. */
int overwrite_open(const struct file_rules *rules, const char *path, int flags, mode_t mode, int *fd)
{
    struct opening o = {.rules = rules,
        .note = {.token = rules->token, .run = rules->run, .writer = rules->caller},
        .flags = flags,
        .fd = -1};
    bool was_missing = access(path, F_OK) != 0 && !pending_has_note(rules->member, path);
    int error;

    *fd = -1;
    if (names_is_journal(path)) {
        log_notice(NO_JOURNAL_BESIDE, path);
        return EPERM;
    }
    if (is_file_store(path) && names_is_member(path)) {
        log_notice(STORE_IS_DUSTS, path);
        return EPERM;
    }
    if (!names_is_member(path) && !names_is_wanted(rules->patterns, path)) {
        return FILES_PASS;
    }
    snprintf(o.note.path, sizeof o.note.path, "%s", path);
    error = (flags & O_TRUNC) != 0 ? settle_before(rules, PENDING_POLL, path) : 0; /* else it may be the next piece */

    /* The database's file was deleted without dust, but its data directory is still there. Creating it again either
     * starts it over, or fetches it from another member and fails this open. The file then exists, but only because of
     * this call, so neither O_EXCL nor the test for a free name may refuse it. */
    if (error == 0 && (flags & O_CREAT) != 0 && names_has_lost_file(path)) {
        error = cluster_create_again(path);
        o.flags &= ~O_EXCL;
        was_missing = false;
    }
    if (error != 0) {
        return error;
    }

    /* The path may become a database, or its watcher may end, in the middle of an attempt. */
    error = OPEN_AGAIN;
    for (int i = 0; i < ATTEMPTS && error == OPEN_AGAIN; i++) {
        error = has_database(path) ? open_staged(&o, was_missing) : open_in_place(&o, mode);
        if (error != 0 && o.fd >= 0) {
            close(o.fd);
            o.fd = -1;
        }
    }
    *fd = o.fd;
    return error == OPEN_AGAIN ? EBUSY : error;
}
