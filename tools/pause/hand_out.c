#include "tools/pause/hand_out.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sys/statvfs.h>
#include <time.h>

#include "raft/identity/member.h"
#include "tools/dust/connect.h"
#include "tools/dust/query.h"
#include "tools/file_replication/manifest.h"
#include "vfs/util/ownership.h"

#define SPARE_BYTES (16 << 20) /* for the member's log */
#define MEGABYTE 1000000
#define REPAIR_ATTEMPTS 5
#define REPAIR_WAIT_MS 1000
#define APPLICATIONS_DATABASES                                                                                         \
    "FROM temp.dust_databases WHERE id != 0 AND head IS NOT NULL AND name NOT GLOB '" FILE_STORE_PREFIX                \
    "*" FILE_STORE_SUFFIX "'"

/* ---- the record ---- */

static void note_peers(struct paused_directory *p)
{
    struct pause_peers *peers = &p->record.peers;
    char *others = one_text(p->member,
        "SELECT group_concat(address) FROM (SELECT address FROM temp.dust_members WHERE id != dust_id() "
        "ORDER BY role != 'voter' LIMIT 8)",
        NULL);
    struct member self;

    snprintf(peers->others, sizeof peers->others, "%s", others != NULL ? others : "");
    sqlite3_free(others);
    peers->others_have_majority = (uint64_t)one_int(
        p->member, "SELECT 2 * sum(id != dust_id()) > count(*) FROM temp.dust_members WHERE role = 'voter'", 0);
    if (member_load(DATA_DIR(p->first), &self, NULL) == DUST_OK) {
        snprintf(peers->bind, sizeof peers->bind, "%s", self.bind);
    }
}

/* Begins a record with the application's databases. One whose path another file has counts as changed from the start. */
static int begin_record(struct paused_directory *p)
{
    enum { PATH, ID, INDEX, IS_BLOCKED };
    sqlite3_stmt *row = NULL;
    int rc;

    pause_record_clear(&p->record);
    p->record.token = p->rules.token;
    p->record.had_files = paused_has_files(p->path, false);
    note_peers(p);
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

/* Writes the database's content to a new plain file, with its owner, mode and times. Returns an errno value. The copy is
 * not flushed, because none is trusted after a power cut. */
static int write_copy(struct content *database, const char *to)
{
    int fd = open(to, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, 0600), error;
    struct stat st;

    if (fd < 0) {
        return errno;
    }
    ownership_copy(database->path, fd);
    error = content_copy(database, fd);
    if (stat(database->path, &st) == 0) {
        (void)futimens(fd, (struct timespec[]){st.st_atim, st.st_mtim});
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

    if (rv == DUST_OK && lstat(path, &st) == 0) {
        d->inode = st.st_ino;
        d->fingerprint = (uint64_t)fingerprint_of(&st);
    }
    return rv;
}

static int for_each_copy(struct paused_directory *p, int (*step)(struct paused_directory *, struct paused_database *))
{
    int rv = DUST_OK;

    for (size_t i = 0; rv == DUST_OK && i < p->record.n_databases; i++) {
        if (p->record.databases[i].finding == FOUND_UNCHANGED) {
            rv = step(p, &p->record.databases[i]);
        }
    }
    return rv;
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
    int rv = begin_record(p);

    paused_clear_stage(p);
    if (rv == DUST_OK) {
        rv = check_room(p);
    }
    if (rv == DUST_OK) {
        rv = for_each_copy(p, stage_copy);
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
        rv = for_each_copy(p, place_copy);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    await_later_time(p);
    return paused_save(p, PAUSE_OPEN);
}

int hand_out_inherit(struct paused_directory *p)
{
    int rv = begin_record(p);

    if (rv != DUST_OK) {
        return rv;
    }
    p->record.is_inherited = p->record.had_files = true;
    rv = paused_save(p, PAUSE_OPEN);
    return rv == DUST_OK ? paused_set_mark(p, true) : rv;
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

int hand_out_discard(struct paused_directory *p)
{
    int rv;

    /* The deletions below must not be taken for the operator's after a kill. */
    rv = paused_save(p, PAUSE_DISCARDING);
    if (rv == DUST_OK && hand_out_is_marked(p->first) && paused_set_mark(p, true) == DUST_OK) {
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
