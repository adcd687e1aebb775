#include "tools/files/overwrite.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/common/first_database.h"
#include "tools/common/member_path.h"
#include "tools/files/cluster.h"
#include "tools/files/content.h"
#include "tools/files/names.h"
#include "tools/files/pending.h"
#include "vfs/format/mark.h"
#include "vfs/util/ownership.h"
#include "vfs/util/placeholder.h"

#define LEFT_OVER_S 5

/* Returns the locked directory of the notes, or -1. */
static int lock_notes(const char *first, bool may_create)
{
    while (!may_create || pending_make_directory(first)) {
        int fd = open(DATA_FILE(first, DATA_WRITES), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
        struct stat st;

        if (fd < 0 && (errno != ENOENT || !may_create)) {
            break;
        }
        while (fd >= 0 && flock(fd, LOCK_EX) != 0 && errno == EINTR) {
        }
        if (fd >= 0 && fstat(fd, &st) == 0 && st.st_nlink != 0) {
            return fd;
        }
        if (fd >= 0) {
            close(fd);
        }
    }
    return -1;
}

static void unlock_notes(const char *first, int fd)
{
    rmdir(DATA_FILE(first, DATA_WRITES));
    flock(fd, LOCK_UN);
    close(fd);
}

/* ---- opening ---- */

/* Without O_TRUNC the staging file is a hole of the database's size, so a program that only opens the file changes nothing. */
static int stage(const char *first, const struct pending *p, int flags, int *fd)
{
    char name[PENDING_NAME_SIZE];
    int notes = lock_notes(first, true), error = 0;
    bool is_new = access(pending_name(first, p->path, PENDING_STAGED, name), F_OK) != 0;
    struct stat st;

    *fd = notes >= 0 ? open(name, (flags & ~O_EXCL) | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600) : -1;
    if (*fd >= 0 && is_new) {
        ownership_copy(p->path, *fd);
    }
    if (*fd < 0 || (is_new && (flags & O_TRUNC) == 0 && (stat(p->path, &st) != 0 || ftruncate(*fd, st.st_size) != 0)) ||
        !pending_begin(first, p, *fd)) {
        error = errno;
        complain(EXIT_OK, "cannot prepare to overwrite %s: %s: %s", p->path, name, strerror(error));
        unlink(name);
    }
    if (notes >= 0) {
        unlock_notes(first, notes);
    }
    return error;
}

static int open_staged(const struct file_rules *rules, struct pending *p, int flags, int *fd)
{
    bool is_deleted = names_is_deleted(p->path);
    char first[REAL_PATH_SIZE];
    int error = 0;

    if (is_deleted ? (flags & O_CREAT) == 0 : (flags & (O_CREAT | O_EXCL)) == (O_CREAT | O_EXCL)) {
        return is_deleted ? ENOENT : EEXIST;
    }
    if (faccessat(AT_FDCWD, p->path, W_OK, AT_EACCESS) != 0) {
        return errno;
    }
    if ((flags & O_TRUNC) != 0) {
        error = cluster_confirm(rules, p->path);
    }
    error = error == 0 ? content_counter(rules, p->path, &p->counter) : error;
    error = error == 0 ? stage(first_database(p->path, first), p, flags | (is_deleted ? O_TRUNC : 0), fd) : error;
    if (error == 0 && is_deleted) {
        unlink(DATA_FILE(p->path, DATA_DELETED));
    }
    return error;
}

/* The member that keeps the note for a file that is written in place, or NULL. */
static const char *keeper_of(const struct file_rules *rules, const char *path)
{
    return placeholder_exists(path) ? path : rules->member != NULL && is_member(rules->member) ? rules->member : NULL;
}

int overwrite_open(const struct file_rules *rules, const char *path, int flags, mode_t mode, int *fd)
{
    struct pending p = {.token = rules->token};
    bool is_new = access(path, F_OK) != 0;
    int error;

    *fd = -1;
    if (names_is_journal(path)) {
        complain(EXIT_OK, NO_JOURNAL_BESIDE, path);
        return EPERM;
    }
    if (!names_is_member(path) && !names_is_wanted(rules->patterns, path)) {
        return FILES_PASS;
    }
    snprintf(p.path, sizeof p.path, "%s", path);
    error = overwrite_settle_for(rules, path);
    if (error == 0 && names_is_member(path) && !placeholder_exists(path)) {
        error = open_staged(rules, &p, flags, fd);
    } else if (error == 0) {
        *fd = open(path, flags | O_NOFOLLOW | O_CLOEXEC, mode);
        error = *fd < 0 || (is_new && fchmod(*fd, mode) != 0) || !pending_begin(keeper_of(rules, path), &p, *fd) ? errno
                                                                                                                 : 0;
    }
    if (error != 0 && *fd >= 0) {
        close(*fd);
        *fd = -1;
    }
    return error;
}

/* ---- settling ---- */

struct settling {
    struct file_rules rules;
    const char *first;
    const char *closed; /* the file whose closer gets the result; may be NULL */
    int error;
};

/* Has the program opened the file without O_TRUNC, and written nothing? */
static bool is_untouched(const char *staged)
{
    static const uint8_t zeros[4096];
    int fd = open(staged, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    bool is_blank = fd >= 0 && lseek(fd, 0, SEEK_END) > 0;
    uint8_t block[sizeof zeros];
    ssize_t n = 1;

    for (off_t at = 0; is_blank && n > 0 && (at = lseek(fd, at, SEEK_DATA)) >= 0; at += n) {
        n = pread(fd, block, sizeof block, at);
        is_blank = n >= 0 && memcmp(block, zeros, (size_t)n) == 0;
    }
    if (fd >= 0) {
        close(fd);
    }
    return is_blank;
}

/* Nobody waits for it any more, so it must not undo what was committed meanwhile. */
static bool is_left_over(const char *staged)
{
    struct stat st;

    return lstat(staged, &st) != 0 || llabs((long long)(time(NULL) - st.st_ctime)) > LEFT_OVER_S;
}

/* Was it still empty when the member's host process ended? Its writer has then most likely died too, before its first byte. */
static bool was_cut_short(const char *first, const char *staged)
{
    struct stat file, socket;

    return lstat(staged, &file) == 0 && file.st_size == 0 && lstat(DATA_FILE(first, DATA_SOCKET), &socket) == 0 &&
           (file.st_ctim.tv_sec != socket.st_mtim.tv_sec ? file.st_ctim.tv_sec < socket.st_mtim.tv_sec
                                                         : file.st_ctim.tv_nsec < socket.st_mtim.tv_nsec);
}

static bool is_closed_by_asker(const struct settling *s, const char *file)
{
    return s->closed != NULL && strcmp(s->closed, file) == 0;
}

/* Returns whether its note is to go. */
static bool settle_staged(struct settling *s, const struct pending *p, const char *staged)
{
    bool is_asked = is_closed_by_asker(s, staged) || is_closed_by_asker(s, p->path);
    bool is_late = placeholder_exists(p->path) || (!is_asked && is_left_over(staged));
    int error = 0;

    if (pending_is_held(staged)) {
        return false;
    }
    if (!is_asked && was_cut_short(s->first, staged)) {
        complain(
            EXIT_OK, "%s was not emptied, because the member was restarted before anything was written to it", p->path);
        error = ESTALE;
    } else if (!is_untouched(staged)) {
        error = names_is_member(p->path) ? content_replace(&s->rules, p->path, staged, is_late ? &p->counter : NULL)
                                         : ENOENT;
    }
    if (is_asked || (s->closed == NULL && error == CLUSTER_UNAVAILABLE)) {
        s->error = error;
    }
    if (error == CLUSTER_UNAVAILABLE && !is_asked) {
        return false;
    }
    if (error != 0) {
        (void)fchmodat(AT_FDCWD, staged, 0, AT_SYMLINK_NOFOLLOW);
    }
    unlink(staged);
    return true;
}

/* It would be imported later, although the program has been told otherwise. */
static int import_or_remove(const struct file_rules *rules, const char *path, bool is_asked)
{
    char why[CONTENT_FINDING_SIZE];
    int error = names_is_wanted(rules->patterns, path) && content_is_sound(path, why) ? cluster_import(rules, path) : 0;

    if (error != 0 && (is_asked || error == EPERM) && !is_member(path)) {
        unlink(path);
    }
    return error;
}

/* Returns whether its note is to go. A file in the place of a placeholder becomes a staging file. */
static bool settle_in_place(struct settling *s, const struct pending *p, const char *staged)
{
    bool is_asked = is_closed_by_asker(s, p->path);
    struct stat st;
    int error;

    if (names_is_member(p->path) && !placeholder_exists(p->path)) {
        return true;
    }
    if (!names_is_plain_database(p->path)) {
        return lstat(p->path, &st) != 0 || st.st_size >= HEADER_SIZE || !pending_is_held(p->path);
    }
    if (pending_is_held(p->path)) {
        return false;
    }
    if (placeholder_exists(p->path)) {
        return rename(p->path, staged) == 0 && settle_staged(s, p, staged);
    }
    error = import_or_remove(&s->rules, p->path, is_asked);
    s->error = is_asked ? error : s->error;
    return is_asked || error != CLUSTER_UNAVAILABLE;
}

static bool settle_one(void *ctx, const struct pending *p)
{
    char name[PENDING_NAME_SIZE];
    struct settling *s = ctx;
    bool is_staged = access(pending_name(s->first, p->path, PENDING_STAGED, name), F_OK) == 0;

    s->rules.token = p->token;
    if (is_staged ? settle_staged(s, p, name) : settle_in_place(s, p, name)) {
        unlink(pending_name(s->first, p->path, "", name));
    }
    return false;
}

static int settle(const struct file_rules *rules, const char *first, const char *closed)
{
    struct settling s = {.rules = *rules, .first = first, .closed = closed};
    int notes = first != NULL ? lock_notes(first, false) : -1;

    if (notes >= 0) {
        s.rules.locked_path = first; /* each note has its writer's token */
        pending_visit(first, settle_one, &s);
        unlock_notes(first, notes);
    }
    return s.error;
}

int overwrite_settle(const struct file_rules *rules, const char *first)
{
    return settle(rules, first, NULL);
}

int overwrite_settle_for(const struct file_rules *rules, const char *path)
{
    char first[REAL_PATH_SIZE];

    return settle(rules, rules->member != NULL ? rules->member : first_database(path, first), NULL);
}

int overwrite_closed(const struct file_rules *rules, const char *file)
{
    const char *inside = strstr(file, DATA_SUFFIX "/" DATA_WRITES "/");
    char first[PATH_SIZE];

    if (inside != NULL) {
        snprintf(first, sizeof first, "%.*s", (int)(inside - file), file);
        return settle(rules, first, file);
    }
    if (keeper_of(rules, file) != NULL) {
        return settle(rules, keeper_of(rules, file), file);
    }
    return names_is_plain_database(file) && !pending_is_held(file) ? import_or_remove(rules, file, true) : 0;
}
