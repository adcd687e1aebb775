#include "tools/dust/run/pause/hand_out.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sys/statvfs.h>
#include <time.h>

#include "ext/util/folder.h"
#include "raft/identity/member.h"
#include "raft/util/smallfile.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/common/former_content.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/manifest.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/plain_notes.h"
#include "vfs/util/fd.h"

#define SPARE_BYTES (16 << 20) /* for the member's log */
#define MEGABYTE 1000000
#define REPAIR_ATTEMPTS 5
#define REPAIR_WAIT_MS 1000

/* ---- the record ---- */

void hand_out_note_peers(sqlite3 *member, const char *first, struct pause_peers *peers)
{
    char *others = one_text(member,
        "SELECT group_concat(address) FROM (SELECT address FROM temp.dust_members WHERE id != dust_id() "
        "ORDER BY role != 'voter' LIMIT 8)",
        NULL);
    struct member self;

    snprintf(peers->others, sizeof peers->others, "%s", others != NULL ? others : "");
    sqlite3_free(others);
    peers->others_have_majority = (uint64_t)one_int(member, OTHERS_HAVE_MAJORITY, 0);
    if (member_load(DATA_DIR(first), &self, NULL) == DUST_OK) {
        snprintf(peers->bind, sizeof peers->bind, "%s", self.bind);
    }
}

/* A database whose path another file has counts as changed from the start. */
int hand_out_begin_record(struct paused_directory *p, bool is_handed_out)
{
    enum { PATH, ID, INDEX, IS_BLOCKED };
    sqlite3_stmt *row = NULL;
    int rc;

    pause_record_clear(&p->record);
    p->record.token = p->rules.token;
    p->record.had_files = !is_handed_out || paused_has_files(p->path, false);
    p->record.is_inherited = !is_handed_out;
    hand_out_note_peers(p->member, p->first, &p->record.peers);
    sqlite3_prepare_v2(p->member, "SELECT path, id, idx, state = 'blocked' " APPLICATIONS_DATABASES, -1, &row, NULL);
    while ((rc = sqlite3_step(row)) == SQLITE_ROW) {
        const char *path = (const char *)sqlite3_column_text(row, PATH);
        struct paused_database *d = pause_record_add(&p->record, path + strlen(p->path) + 1);

        if (d == NULL) {
            rc = SQLITE_NOMEM;
            break;
        }
        d->id = (uint64_t)sqlite3_column_int64(row, ID);
        d->index = (uint64_t)sqlite3_column_int64(row, INDEX);
        if (sqlite3_column_int(row, IS_BLOCKED) && access(path, F_OK) == 0) {
            d->finding = FOUND_CHANGED;
        }
    }
    sqlite3_finalize(row);
    return rc == SQLITE_DONE ? DUST_OK
                             : err_set(&p->e, DUST_AGAIN, "cannot list the databases: %s", sqlite3_errstr(rc));
}

/* ---- the copies ---- */

static int check_mounts(sqlite3 *member, struct err *e)
{
    sqlite3_stmt *row = NULL;
    int rv = DUST_OK;

    sqlite3_prepare_v2(member, "SELECT path " APPLICATIONS_DATABASES, -1, &row, NULL);
    while (rv == DUST_OK && sqlite3_step(row) == SQLITE_ROW) {
        const char *path = (const char *)sqlite3_column_text(row, 0);
        struct statx st;

        if (statx(AT_FDCWD, path, AT_SYMLINK_NOFOLLOW, 0, &st) == 0 &&
            (st.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0) {
            rv = err_set(e, DUST_REFUSED,
                "a pause cannot replace a database that is a mount point. Mount its directory instead: %s", path);
        }
    }
    sqlite3_finalize(row);
    return rv;
}

/* A disk that fills up would stop the member too, so the room is checked first. */
static int check_room(struct paused_directory *p)
{
    int64_t needed = one_int(p->member, "SELECT sum(bytes) " APPLICATIONS_DATABASES, 0) + SPARE_BYTES;
    struct statvfs disk;

    if (statvfs(p->path, &disk) == 0 && disk.f_blocks != 0 && disk.f_bavail * disk.f_frsize < (uint64_t)needed) {
        return err_set(
            &p->e, DUST_FULL, "their copies need %lld MB of free disk space", (long long)needed / MEGABYTE + 1);
    }
    return DUST_OK;
}

/* Creates the file `to`, if possible in the database's directory, whose group it may inherit only there. */
static int create_like(const char *database, const char *to)
{
    int fd = open(names_directory_of(database, (char[PATH_SIZE]){0}), O_WRONLY | O_TMPFILE | O_CLOEXEC, 0600);

    if (fd >= 0 && linkat(AT_FDCWD, FD_LINK(fd), AT_FDCWD, to, AT_SYMLINK_FOLLOW) == 0) {
        return fd;
    }
    fd_close(fd);
    return open(to, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, 0600);
}

/* Writes the database's content to a new plain file, durably, with its owner, mode, times and journal mode. Returns an errno value. */
static int write_copy(struct content *database, const char *to)
{
    int fd = create_like(database->path, to), error;
    struct stat st;

    if (fd < 0) {
        return errno;
    }
    ownership_copy_exactly(database->path, fd);
    error = content_copy(database, fd);
    paused_set_wal_mode(fd, !plain_notes_is_rollback_mode(database->path));
    if (stat(database->path, &st) == 0) {
        (void)futimens(fd, (struct timespec[]){st.st_atim, st.st_mtim});
    }
    if (error == 0 && fsync(fd) != 0) {
        error = errno;
    }
    close(fd);
    return error;
}

/* Has another file taken the database's path? */
static bool is_replaced(struct paused_directory *p, const char *path)
{
    char *name = one_text(p->member, "SELECT name FROM temp.dust_databases WHERE path = ? AND state = 'blocked'", path);
    bool is_blocked = name != NULL;

    sqlite3_free(name);
    return is_blocked && access(path, F_OK) == 0;
}

/* Stages a copy, or marks the database as changed if another file has its path. Returns an errno value. */
static int try_to_stage(struct paused_directory *p, struct paused_database *d)
{
    const char *path = OWN_PATH(p, d, "");
    struct content database;
    int error = content_open(&database, &p->rules, path);

    if (error == 0) {
        error = write_copy(&database, STAGED_PATH(p, d, ""));
    }
    content_close(&database);
    if (error == 0) {
        return 0;
    }
    unlink(STAGED_PATH(p, d, ""));

    /* The member looks at a file when it wakes the database, so this open can be the first to find it replaced. */
    if (is_replaced(p, path)) {
        d->finding = FOUND_CHANGED;
        return 0;
    }
    return error;
}

static int stage_copy(struct paused_directory *p, struct paused_database *d)
{
    const char *path = OWN_PATH(p, d, "");
    int error = try_to_stage(p, d);

    /* The copy can be the first to read a corrupt page, which the member then fetches from another. */
    for (int i = 0; error == EIO && i < REPAIR_ATTEMPTS; i++) {
        poll(NULL, 0, REPAIR_WAIT_MS);
        error = try_to_stage(p, d);
    }
    return error == 0 ? DUST_OK : err_sys(&p->e, error, "cannot copy %s", path);
}

static int place_copy(struct paused_directory *p, struct paused_database *d)
{
    const char *path = OWN_PATH(p, d, "");
    int rv = paused_move(STAGED_PATH(p, d, ""), path, &p->e);
    struct stat st;

    assert(p->record.phase == PAUSE_HANDING_OUT); /* a start after a kill can undo this */
    if (rv == DUST_OK && lstat(path, &st) == 0) {
        d->inode = st.st_ino;
        d->fingerprint = (uint64_t)fingerprint_of(&st);
    }
    return rv == DUST_OK ? folder_flush_parent(path, &p->e) : rv;
}

/* Waits until a change to a copy would give it a later time, and so another fingerprint. Some file systems count only
 * seconds. */
static void await_later_time(const struct paused_directory *p)
{
    struct stat st;
    bool counts_seconds = stat(p->path, &st) == 0 && st.st_ctim.tv_nsec == 0;

    poll(NULL, 0, counts_seconds ? 1020 : 20);
}

int hand_out(struct paused_directory *p)
{
    int rv = hand_out_begin_record(p, true);

    paused_clear_stage(p);
    if (rv == DUST_OK) {
        rv = check_mounts(p->member, &p->e);
    }
    if (rv == DUST_OK) {
        rv = check_room(p);
    }
    if (rv == DUST_OK) {
        rv = paused_for_each(p, FOUND_UNCHANGED, stage_copy);
    }
    if (rv == DUST_OK) {
        rv = paused_save(p, PAUSE_HANDING_OUT);
    }
    if (rv != DUST_OK) {
        paused_forget(p);
        return rv;
    }
    rv = paused_set_mark(p, true);
    if (rv == DUST_OK) {
        rv = paused_for_each(p, FOUND_UNCHANGED, place_copy);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    await_later_time(p);
    return paused_save(p, PAUSE_OPEN);
}

int hand_out_inherit(struct paused_directory *p)
{
    uint64_t stamp = p->record.token;
    int rv = hand_out_begin_record(p, false);

    p->record.token = stamp;
    p->record.phase = PAUSE_OPEN; /* also after a failure, or the operator's data would be set aside */
    if (rv == DUST_OK) {
        rv = paused_save(p, PAUSE_OPEN);
    }
    return rv == DUST_OK ? paused_set_mark(p, true) : rv;
}

/* The marks come first, so that the member never looks at a path again. All databases become plain, also those that were not replaced,
 * because the member's would move on with the cluster. */
int hand_out_as_found(struct paused_directory *p)
{
    int rv = smallfile_save(DATA_DIR(p->first), PARKED_MARK, "", 0, &p->e);

    if (rv == DUST_OK) {
        rv = smallfile_save(DATA_DIR(p->first), HAND_OUT_MARK, "", 0, &p->e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    paused_strip_labels(p->path, &p->request);
    p->record.phase = PAUSE_OPEN;
    return paused_flush(p);
}

/* ---- discarding ---- */

/* A changed database that was not committed goes back into the directory, from which it is set aside. */
static void unstage(struct paused_directory *p, const struct paused_database *d)
{
    if (d->finding == FOUND_CHANGED) {
        (void)paused_move(STAGED_PATH(p, d, ""), OWN_PATH(p, d, ".changed-in-pause"), NULL);
    }
}

static void move_back_if_free(struct paused_directory *p, const struct paused_database *d)
{
    char path[PAUSE_PATH_SIZE];
    sqlite3 *db = NULL;

    if (paused_look_up(p, d->id, path, &(uint64_t){0}) == DUST_OK && access(path, F_OK) != 0) {
        (void)open_in_member(p->first, path, &db);
        sqlite3_close(db);
    }
}

/* A copy of this member's state that was put one level too deep would pass for a second member. */
static bool remove_copied_state(void *directory, const char *path, bool is_state_directory)
{
    const struct paused_directory *p = directory;
    char aside[PATH_MAX], first[PAUSE_PATH_SIZE];
    struct member own, other;

    if (is_state_directory && member_load(path, &other, NULL) == DUST_OK &&
        member_load(DATA_DIR(p->first), &own, NULL) == DUST_OK && vid_equal(&own.cluster, &other.cluster) &&
        own.id == other.id && former_content_path(p->first, "copied-state-of-dust", aside) &&
        rename(path, aside) == 0) {
        snprintf(first, sizeof first, "%.*s", (int)(strlen(path) - strlen(DATA_SUFFIX)), path);
        unlink(first);
    }
    return true;
}

int hand_out_discard(struct paused_directory *p)
{
    int rv;

    /* The deletions below must not be taken for the operator's after a kill. */
    rv = paused_save(p, PAUSE_DISCARDING);
    if (rv == DUST_OK && hand_out_is_marked(p->first) && paused_set_mark(p, true) == DUST_OK) {
        paused_visit(p->path, remove_copied_state, p);
        paused_strip_labels(p->path, &p->request);
    }
    for (size_t i = 0; rv == DUST_OK && i < p->record.n_databases; i++) {
        const struct paused_database *d = &p->record.databases[i];

        if (paused_is_untouched(p, d)) {
            paused_delete_database(OWN_PATH(p, d, ""));
        }
        unstage(p, d);
    }
    if (rv == DUST_OK) {
        rv = paused_set_mark(p, false);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    for (size_t i = 0; i < p->record.n_databases; i++) {
        move_back_if_free(p, &p->record.databases[i]);
    }
    paused_forget(p);
    return DUST_OK;
}
