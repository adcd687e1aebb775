/* The new content continues the database's change counter and schema cookie. Otherwise a connection that is open on another
 * member could take its cached pages or its schema for current ones. For the same reason an emptied database keeps one page. */
#include "tools/dust/run/database_file/content.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "raft/identity/placement_lock.h"
#include "tools/dust/changes/rows/structure.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/former_content.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/run/database_file/cluster.h"
#include "tools/dust/run/database_file/late_arrivals.h"
#include "vfs/disk/applock.h"
#include "vfs/format/lockpage.h"
#include "vfs/format/mark.h"
#include "vfs/format/new_header.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/former_databases.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/placeholder.h"
#include "vfs/paths/plain_notes.h"
#include "vfs/util/bytes.h"
#include "vfs/util/fd.h"
#include "vfs/util/file_rights.h"
#include "vfs/util/timespec.h"
#include "vfs/util/wall_clock.h"

#define PIECE_BYTES 65536U /* the largest page */
#define COMMIT_ATTEMPTS 3
#define LEAF_TABLE_PAGE 13
#define PUT_BACK "/* put back: the program replaced the database's file */"
#define EMPTIED "/* emptied: the program deleted, renamed or truncated the database's file */"

/* https://www.sqlite.org/fileformat2.html#the_database_header */
enum {
    AT_READ_VERSION = 19,
    AT_RESERVED = 20,
    AT_COUNTER = 24,
    AT_N_PAGES = 28,
    AT_COOKIE = 40,
    AT_VALID_FOR = 92,
    AT_CELLS_BEGIN = HEADER_SIZE + 5
};

static int system_error(const char *action, const char *path)
{
    int error = errno != 0 ? errno : EIO;

    log_notice("cannot %s %s: %s", action, path, strerror(error));
    return error;
}

/* ---- opening and locking ---- */

/* For the version that is pinned. */
static int read_header(struct content *c, struct err *e)
{
    uint8_t header[HEADER_SIZE];
    int rv = member_api->read(c->member.f, header, sizeof header, 0, e);

    if (rv == DUST_OK) {
        c->counter = header_change_counter(header);
        c->is_blank = header_n_pages(header) == 1;
        c->is_empty = header_is_empty(header);
    }
    return rv;
}

int content_pin(struct content *c)
{
    struct err e;

    if (c->is_locked || (member_api->pin_confirmed(c->member.f, &e) == DUST_OK && read_header(c, &e) == DUST_OK)) {
        return 0;
    }
    return cluster_complain("copy", c->path, &e);
}

int content_open(struct content *c, const struct file_rules *rules, const char *path)
{
    *c = (struct content){.rules = rules, .path = path};
    return cluster_open(rules, path, &c->member);
}

void content_close(struct content *c)
{
    if (c->member.f != NULL) {
        content_unlock(c);
    }
    member_file_close(&c->member);
}

static int take_lock(struct content *c, uint32_t wait_ms, struct err *e)
{
    int rv = c->is_locked ? DUST_OK : member_api->begin(c->member.f, wait_ms, e);

    c->is_locked = rv == DUST_OK;
    return rv == DUST_OK ? read_header(c, e) : rv;
}

void content_lock(struct content *c, uint32_t wait_ms)
{
    struct err e;

    if (take_lock(c, wait_ms, &e) != DUST_OK) {
        content_unlock(c);
        content_refresh(c);
    }
}

void content_unlock(struct content *c)
{
    member_api->release(c->member.f);
    c->is_locked = false;
}

/* Under the write lock, the read also keeps that from counting as idle. */
void content_refresh(struct content *c)
{
    struct err e;

    if (member_api->has_left(c->member.f)) {
        return;
    }
    if (c->is_locked && member_api->is_newest(c->member.f) && read_header(c, &e) == DUST_OK) {
        return;
    }
    if (member_api->pin(c->member.f, &e) == DUST_OK) {
        (void)read_header(c, &e);
    }
    content_unlock(c);
}

/* ---- reading ---- */

/* Writes a part of the pinned version into a plain file. With `is_for_program`, as content_copy_part says. */
static int copy_pages(struct content *c, int fd, uint64_t from, uint64_t to, bool is_for_program)
{
    uint8_t *piece = malloc(PIECE_BYTES);
    int error = piece != NULL ? 0 : ENOMEM;
    struct err e;

    for (uint64_t at = from; error == 0 && at < to; at += PIECE_BYTES) {
        size_t n = to - at < PIECE_BYTES ? (size_t)(to - at) : PIECE_BYTES;

        if (member_api->read(c->member.f, piece, n, at, &e) != DUST_OK) {
            error = cluster_complain("copy", c->path, &e);
            break;
        }
        if (at == 0 && header_is_placeholder(piece)) { /* only a member's file may have that counter */
            header_advance(piece);
        }
        if (at == 0 && is_for_program) {
            plain_notes_restore_header(c->path, piece);
        }
        errno = ENOSPC; /* for a short write */
        if (pwrite(fd, piece, n, (off_t)at) != (ssize_t)n) {
            error = system_error("write a copy of", c->path);
        }
    }
    free(piece);
    return error;
}

int content_copy_part(struct content *c, int fd, uint64_t from, uint64_t to)
{
    return copy_pages(c, fd, from, to, true);
}

static int copy_newest(struct content *c, int fd, bool is_for_program)
{
    int error = content_pin(c);

    if (error == 0) {
        error = copy_pages(c, fd, 0, member_api->size(c->member.f), is_for_program);
    }
    if (!c->is_locked) {
        member_api->release(c->member.f);
    }
    return error;
}

int content_copy(struct content *c, int fd)
{
    return copy_newest(c, fd, false);
}

/* Saves the database as a new plain file, and deletes that again if it cannot be completed and flushed. */
int content_export(struct content *c, const char *to)
{
    /* The file is private until it has the database's owner and mode. */
    int fd = open(to, O_RDWR | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, 0600), error;

    if (fd < 0) {
        return system_error("create", to);
    }
    ownership_copy(c->path, fd);
    error = copy_newest(c, fd, true);
    if (error == 0 && fsync(fd) != 0) {
        error = system_error("flush", to);
    }
    close(fd);
    if (error != 0) {
        unlink(to);
    }
    return error;
}

/* Opens a copy of a member's file that has the header marker, no data directory and no SQLite using it, and reads its
 * header. Returns its descriptor, or -1. */
static int open_marked_copy(const char *path, int flags, uint8_t header[HEADER_SIZE])
{
    struct stat st;
    int fd;

    if (lstat(path, &st) != 0 || !S_ISREG(st.st_mode) || st.st_size < HEADER_SIZE || st.st_nlink != 1) {
        return -1;
    }

    /* A member's own file has to keep its marker. */
    if (path_is_in_state(path) || access(DATA_DIR(path), F_OK) == 0) {
        return -1;
    }
    fd = open(path, flags | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);

    if (fd >= 0 && (pread(fd, header, HEADER_SIZE, 0) != HEADER_SIZE || mark_read(header, NULL) != MARK_DUST ||
                       applock_is_used(&(struct applock){.fd = fd}))) {
        close(fd);
        return -1;
    }
    return fd;
}

bool content_is_marked_copy(const char *path)
{
    int fd = open_marked_copy(path, O_RDONLY, (uint8_t[HEADER_SIZE]){0});

    return fd >= 0 && close(fd) == 0;
}

void content_unmark_copy(const char *path)
{
    uint8_t header[HEADER_SIZE];
    int fd = open_marked_copy(path, O_RDWR, header);

    if (fd >= 0) {
        mark_clear(header);
        (void)!pwrite(fd, header, sizeof header, 0);
        close(fd);
    }
}

int content_checkpoint(const struct file_rules *rules, const char *path)
{
    struct member_file m;
    struct err e;
    int error = cluster_open(rules, path, &m);

    if (error == 0 && member_api->checkpoint(m.f, &e) != DUST_OK) {
        error = cluster_complain("bring up to date the file", path, &e);
    }
    member_file_close(&m);
    return error;
}

uint32_t content_counter_in(int fd)
{
    uint8_t header[HEADER_SIZE];

    return pread(fd, header, sizeof header, 0) == sizeof header ? header_change_counter(header) : 0;
}

/* ---- checking ---- */

bool content_has_changed(const struct stat *before, const struct stat *after)
{
    return before->st_size != after->st_size || !is_same_time(before->st_mtim, after->st_mtim);
}

static uint64_t pages_of(const uint8_t *header, uint64_t file_size)
{
    bool has_count = header_n_pages(header) != 0 && header_change_counter(header) == header_valid_for(header);

    return has_count ? header_n_pages(header) : (file_size + header_page_size(header) - 1) / header_page_size(header);
}

static int read_file(void *fd, uint64_t offset, void *out, size_t len, struct err *e)
{
    errno = EIO; /* for a short read */
    return pread(*(int *)fd, out, len, (off_t)offset) == (ssize_t)len ? DUST_OK : err_sys(e, errno, "cannot read it");
}

static int check_file(int fd, struct err *e)
{
    struct db_version version = {.read = read_file, .user = &fd};
    uint8_t header[HEADER_SIZE] = {0};
    struct stat st;

    if (fd < 0 || fstat(fd, &st) != 0 || !S_ISREG(st.st_mode) || pread(fd, header, sizeof header, 0) < 0) {
        return err_set(e, DUST_IO, "it is not a file that can be read");
    }

    /* SQLite takes an empty file for an empty database. */
    if (st.st_size == 0) {
        return DUST_OK;
    }
    if (!header_valid(header)) {
        return err_set(e, DUST_CORRUPT, "it has no SQLite header");
    }
    version.size = pages_of(header, (uint64_t)st.st_size) * header_page_size(header);
    if (version.size > (uint64_t)st.st_size) {
        return err_set(e, DUST_CORRUPT, "it is shorter than its header says");
    }
    return structure_check(&version, e);
}

bool content_is_sound(const char *file, char why[CONTENT_FINDING_SIZE])
{
    int fd = open(file, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    struct err e = {.text = ""};
    int rv = check_file(fd, &e);

    fd_close(fd);
    snprintf(why, CONTENT_FINDING_SIZE, "%.*s", CONTENT_FINDING_SIZE - 1, e.text);
    return rv == DUST_OK;
}

int content_refuse_unsound(const char *path, const char *why)
{
    log_notice(
        "%s was not replaced, because the new file is not a sound SQLite database: %s. Put back a complete backup",
        path, why);
    return EPERM;
}

/* ---- replacing ---- */

struct replacement {
    struct dfile *f;
    int fd; /* -1: no file, or an empty one */
    const struct stat *checked;
    const uint32_t *required_counter;
    int refusal; /* an errno value, if one of those two conditions has failed */
    bool has_kept_former;
    uint32_t new_counter;
    uint64_t n_pages;
    uint8_t old_header[HEADER_SIZE];
    uint8_t page[PIECE_BYTES], old_page[PIECE_BYTES];
};

/* Builds the only page of an empty database, with the old page size. */
static void make_empty_page(struct replacement *r)
{
    uint32_t usable = header_page_size(r->old_header) - r->old_header[AT_RESERVED];

    memset(r->page, 0, sizeof r->page);
    memcpy(r->page, r->old_header, AT_COUNTER);
    r->page[HEADER_SIZE] = LEAF_TABLE_PAGE;
    r->page[AT_CELLS_BEGIN] = (uint8_t)(usable >> 8);
    r->page[AT_CELLS_BEGIN + 1] = (uint8_t)usable;
    r->n_pages = 1;
}

/* Makes the new first page follow the old one: its change counter and its schema cookie are both higher. */
static void continue_header(struct replacement *r)
{
    uint32_t counter = header_change_counter(r->old_header) + 1;
    uint32_t old_cookie = get_be32(r->old_header + AT_COOKIE), cookie = get_be32(r->page + AT_COOKIE);

    r->page[AT_READ_VERSION] = 1;
    mark_clear(r->page);

    /* The counter 0 is kept for a database that has never been written. */
    counter += counter == 0;
    r->new_counter = counter;
    put_be32(r->page + AT_COUNTER, counter);
    put_be32(r->page + AT_VALID_FOR, counter);
    put_be32(r->page + AT_N_PAGES, (uint32_t)r->n_pages);
    put_be32(r->page + AT_COOKIE, cookie > old_cookie ? cookie : old_cookie + 1);
}

/* Writes the new content into the transaction, without the pages that stay as they are. */
static int write_pages(struct replacement *r, struct err *e)
{
    uint64_t old_size = member_api->size(r->f);
    uint32_t size = header_page_size(r->page);
    int rv;

    continue_header(r);
    rv = member_api->write(r->f, r->page, size, 0, e);
    for (uint64_t at = size; rv == DUST_OK && at < r->n_pages * size; at += size) {
        errno = EIO; /* for a short read */

        /* SQLite never uses the page that has its locks. */
        if (at == LOCK_BYTE) {
            continue;
        }
        if (pread(r->fd, r->page, size, (off_t)at) != (ssize_t)size) {
            rv = err_sys(e, errno, "cannot read the new file");
        } else if (at + size > old_size || member_api->read(r->f, r->old_page, size, at, e) != DUST_OK ||
                   memcmp(r->page, r->old_page, size) != 0) {
            rv = member_api->write(r->f, r->page, size, at, e);
        }
    }
    return rv;
}

static int read_first_page(struct replacement *r, struct err *e)
{
    struct stat st = {.st_size = 0};

    if (r->fd >= 0 && (fstat(r->fd, &st) != 0 || pread(r->fd, r->page, sizeof r->page, 0) < 0)) {
        return err_sys(e, errno, "cannot read the new file");
    }
    if (st.st_size == 0) {
        make_empty_page(r);
    } else if (header_valid(r->page)) {
        r->n_pages = pages_of(r->page, (uint64_t)st.st_size);
    }
    return r->n_pages != 0 ? DUST_OK : err_set(e, DUST_IO, "the new file has changed meanwhile; try again");
}

static bool is_as_checked(const struct replacement *r)
{
    struct stat now;

    return r->fd < 0 || (fstat(r->fd, &now) == 0 && !content_has_changed(r->checked, &now));
}

/* With --data, leaves a copy of the locked version for `dust run` to collect. The replacement does not depend on it. */
static void keep_former(struct content *c)
{
    char first[REAL_PATH_SIZE], name[REAL_PATH_SIZE], partial[DATA_PATH_SIZE], complete[DATA_PATH_SIZE];
    uint64_t id = wall_clock_us();
    int lock;

    if (!data_scope_is_set() || c->is_blank || !name_in_member(first_database(c->path, first), c->path, name) ||
        former_content_room(first) < (int64_t)member_api->size(c->member.f)) {
        return;
    }
    data_file(partial, sizeof partial, first, DATA_OTHERS "/" FORMER_PARTIAL_PREFIX "%" PRIu64, id);
    lock = former_databases_lock(first, LOCK_SH);
    if (lock >= 0 && content_export(c, partial) == 0) {
        rename(partial, former_database_path(first, name, id, complete));
    }
    placement_unlock(lock);
}

/* Makes one attempt to commit the new content, and returns one of dust's codes. If a condition of content_commit fails,
 * it returns DUST_OK and sets r->refusal. */
static int try_commit(struct content *c, struct replacement *r, struct err *e)
{
    int rv = take_lock(c, CONTENT_LOCK_WAIT_MS, e);

    if (rv == DUST_OK) {
        rv = member_api->read(r->f, r->old_header, HEADER_SIZE, 0, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    if (r->required_counter != NULL && *r->required_counter != c->counter) {
        log_notice(
            "%s was not replaced, because a transaction has committed since the program began to change the file. "
            "Stop the other writers, and try again",
            c->path);
        r->refusal = ESTALE;
        return DUST_OK;
    }
    rv = read_first_page(r, e);
    if (rv == DUST_OK && header_is_placeholder(r->old_header) && header_change_counter(r->page) == 0 &&
        r->n_pages == 1) {
        return DUST_OK; /* it is empty, and can still be given a page size */
    }
    if (rv == DUST_OK && !r->has_kept_former) {
        r->has_kept_former = true;
        keep_former(c);
    }
    if (rv == DUST_OK) {
        rv = write_pages(r, e);
    }

    /* Only what was checked may be committed. A write to the file meanwhile also explains a failure to read it. */
    if (!is_as_checked(r)) {
        r->refusal = EAGAIN;
        return DUST_OK;
    }
    if (rv != DUST_OK) {
        return rv;
    }
    member_api->describe(r->f, r->fd >= 0 ? PUT_BACK : EMPTIED);
    rv = member_api->commit(r->f, e);
    if (rv == DUST_OK) {
        c->counter = r->new_counter;
    }
    return rv;
}

/* Commits the new content, and tries again if an attempt is aborted because the write lock was lost. */
static int commit(struct content *c, struct replacement *r)
{
    int rv = DUST_STALE;
    struct err e;

    for (int i = 0; i < COMMIT_ATTEMPTS && (rv == DUST_STALE || rv == DUST_VOID); i++) {
        rv = try_commit(c, r, &e);
        content_unlock(c);
    }
    return rv == DUST_OK ? r->refusal : cluster_complain("replace", c->path, &e);
}

/* Gives the database the permissions of the file that it has got its content from. It keeps its owner and its group. */
static void take_rights(const struct content *c, int from)
{
    int fd = open(c->path, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    struct file_rights rights;
    struct stat source, st;

    if (fd >= 0 && fstat(fd, &st) == 0 && S_ISREG(st.st_mode) && fstat(from, &source) == 0) {
        file_rights_read(FD_LINK(from), &source, &rights);
        if (c->is_staged && (source.st_uid != st.st_uid || source.st_gid != st.st_gid)) {
            acl_unname(&rights.access, st.st_uid, st.st_gid); /* ownership_copy has named them */
            rights.gid = st.st_gid;
        }
        rights.uid = st.st_uid;
        file_rights_adapt_to_group(&rights, st.st_gid);
        file_rights_allow_owner(&rights, S_IRUSR | S_IWUSR);
        file_rights_set(fd, &rights);
    }
    fd_close(fd);
}

/* Makes a database that was deleted, or was only a placeholder, visible to the program. The file exists again for the
 * program, with the new one's mode. dust still has to write to it. */
static int show_file(const struct content *c, int fd)
{
    const char *path = c->path;
    struct err e;

    unlink(DATA_FILE(path, DATA_DELETED));
    if (placeholder_use(path, &e) != DUST_OK) {
        return cluster_complain("create", path, &e);
    }
    take_rights(c, fd);
    return 0;
}

/* Commits a file as the database's whole content, and then makes the result visible in the member's own file. */
int content_commit(struct content *c, int fd, const struct stat *checked, const uint32_t *counter)
{
    struct replacement *r = calloc(1, sizeof *r);
    int error = r != NULL ? cluster_confirm(c->rules, c->path) : ENOMEM;
    struct err e;

    /* A program that cannot have known of this database does not mean to replace it. */
    if (error == 0 && fd >= 0 && late_arrivals_has(c->rules->member, c->rules->run, c->path)) {
        error = cluster_refuse_unknown(c->path);
    }
    if (error == 0 && r != NULL) {
        r->f = c->member.f;
        r->fd = fd;
        r->checked = checked;
        r->required_counter = counter;
        error = commit(c, r);
    }
    content_unlock(c);
    free(r);
    if (error == 0 && fd >= 0) {
        error = show_file(c, fd);
        late_arrivals_note_use(c->rules->member, c->rules->run, c->path);
    }
    if (error == 0) {
        member_api->checkpoint(c->member.f, &e); /* for readers that dust cannot see. The member logs a failure */
    }
    return error;
}

static int replace_by(
    const struct file_rules *rules, const char *path, int fd, const struct stat *checked, const uint32_t *counter)
{
    struct content c;
    int error = content_open(&c, rules, path);

    if (error == 0) {
        error = content_commit(&c, fd, checked, counter);
    }
    content_close(&c);
    if (error == EAGAIN) {
        log_notice("%s was not replaced, because the new file is still being written. Try again", path);
        return EBUSY;
    }
    return error;
}

/* Checks a plain file and commits it as the database's content, or empties the database if there is no file. */
int content_replace(const struct file_rules *rules, const char *path, const char *file, const uint32_t *counter)
{
    char why[CONTENT_FINDING_SIZE];
    struct stat checked = {.st_size = 0};
    int fd, error;

    if (file == NULL) {
        return replace_by(rules, path, -1, &checked, counter);
    }

    /* The status is taken before the check, so that any write during or after the check is noticed. */
    (void)lstat(file, &checked);
    if (!content_is_sound(file, why)) {
        return content_refuse_unsound(path, why);
    }
    fd = open(file, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0) {
        return system_error("open", file);
    }
    error = replace_by(rules, path, fd, &checked, counter);
    close(fd);
    return error;
}
