#include "tools/dust/run/pause/paused_directory.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <poll.h>
#include <signal.h>
#include <sys/statvfs.h>

#include "raft/databases/file_copy.h"
#include "raft/identity/database_name.h"
#include "raft/identity/label.h"
#include "raft/util/smallfile.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/run/files/manifest.h"
#include "vfs/disk/checkpoint.h"
#include "vfs/format/mark.h"
#include "vfs/paths/plain_notes.h"
#include "vfs/store/head_facts.h"
#include "vfs/util/clock.h"
#include "vfs/util/file_tests.h"
#include "vfs/util/tree.h"

#define STAGED_PREFIX PAUSE_FILE_PREFIX "staged-"
#define PARKING_MS 30000U  /* without progress */
#define FULL_DISK_MS 2000U /* likewise, on a disk with less room than this: */
#define FULL_DISK_BYTES (2U << 20)
#define PARKING_LOOK_MS 5
#define GLANCE_MS 1000U /* a file that is open for longer is in use */
#define GLANCE_POLL_MS 10
#define AT_VERSIONS 18 /* the two bytes of the header that say whether a database is in WAL mode */

/* ---- one database ---- */

const char *paused_path(
    const struct paused_directory *p, const struct paused_database *d, const char *suffix, char out[PAUSE_PATH_SIZE])
{
    snprintf(out, PAUSE_PATH_SIZE, "%s/%s%s", p->path, d->name, suffix);
    return out;
}

const char *paused_staged_path(
    const struct paused_directory *p, const struct paused_database *d, const char *suffix, char out[PAUSE_PATH_SIZE])
{
    /* Version 0.7.0 has staged one level higher, where others can look, and may have been interrupted. */
    if (file_exists(data_file(out, PAUSE_PATH_SIZE, p->first, STAGED_PREFIX "%" PRIu64 "%s", d->id, suffix))) {
        return out;
    }
    return data_file(out, PAUSE_PATH_SIZE, p->first, DATA_OTHERS "/" STAGED_PREFIX "%" PRIu64 "%s", d->id, suffix);
}

int paused_look_up(struct paused_directory *p, uint64_t id, char path[PAUSE_PATH_SIZE], uint64_t *index)
{
    sqlite3_stmt *row = NULL;
    int rv = DUST_NOTFOUND, rc;

    sqlite3_prepare_v2(p->member, "SELECT path, idx FROM temp.dust_databases WHERE id = ?", -1, &row, NULL);
    sqlite3_bind_int64(row, 1, (int64_t)id);
    rc = sqlite3_step(row);
    if (rc == SQLITE_ROW) {
        snprintf(path, PAUSE_PATH_SIZE, "%s", sqlite3_column_text(row, 0));
        *index = (uint64_t)sqlite3_column_int64(row, 1);
        rv = DUST_OK;
    } else if (rc != SQLITE_DONE) {
        rv = err_set(&p->e, DUST_AGAIN, "cannot list the databases: %s. Try again", sqlite3_errmsg(p->member));
    }
    sqlite3_finalize(row);
    return rv;
}

static bool read_header(const char *path, uint8_t header[HEADER_SIZE])
{
    return fd_read_start(path, O_NOFOLLOW | O_NONBLOCK, header, HEADER_SIZE) == HEADER_SIZE;
}

bool paused_has_journal(const struct paused_directory *p, const struct paused_database *d)
{
    return file_bytes(OWN_PATH(p, d, "-wal")) != 0 || file_bytes(OWN_PATH(p, d, "-journal")) != 0;
}

bool paused_is_database(const char *path)
{
    uint8_t header[HEADER_SIZE];

    return read_header(path, header) && header_valid(header);
}

void paused_set_wal_mode(int fd, bool is_wal)
{
    const uint8_t versions[] = {is_wal ? 2 : 1, is_wal ? 2 : 1};

    (void)!pwrite(fd, versions, sizeof versions, AT_VERSIONS);
}

bool paused_is_in_wal_mode(const char *path)
{
    uint8_t header[HEADER_SIZE];

    return read_header(path, header) && header[AT_VERSIONS + 1] == 2;
}

/* A connection with a rollback journal holds no lock between its transactions, but the kernel grants no lease beside it. A file of
 * another user's gets no lease at all. A look at the header, as the member takes from time to time, is waited out. */
static bool stays_open_elsewhere(int fd)
{
    uint64_t until = clock_ms() + GLANCE_MS;

    if (fcntl(fd, F_SETSIG, SIGURG) != 0) {
        return false;
    }
    while (fcntl(fd, F_SETLEASE, F_WRLCK) != 0 && errno == EAGAIN) {
        if (clock_ms() >= until) {
            return true;
        }
        poll(NULL, 0, GLANCE_POLL_MS);
    }
    return false;
}

int paused_check_unused(const char *path, struct err *e)
{
    int fd = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    struct flock lock = {.l_type = F_WRLCK};
    bool is_locked, is_open;

    if (fd < 0) {
        err_sys(e, errno, "cannot read %s", path);
        err_add(e, ". Give it to the user %u with chown, and run `dust resume` again", (unsigned)geteuid());
        return DUST_REFUSED;
    }
    is_locked = fcntl(fd, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
    is_open = !is_locked && stays_open_elsewhere(fd);
    close(fd);
    if (is_locked) {
        return err_set(e, DUST_REFUSED, "the process %d is still using %s. Let it end, and run `dust resume` again",
            (int)lock.l_pid, path);
    }
    return is_open ? err_set(e, DUST_REFUSED,
                         "a process has %s open, which `fuser` can name. Let it end, and run `dust resume` again", path)
                   : DUST_OK;
}

uint64_t paused_fingerprint(const struct paused_directory *p, const struct paused_database *d)
{
    struct stat file, wal;
    bool has_wal = lstat(OWN_PATH(p, d, "-wal"), &wal) == 0 && wal.st_size != 0;

    if (lstat(OWN_PATH(p, d, ""), &file) != 0) {
        return 0;
    }
    return (uint64_t)fingerprint_of(&file) + (has_wal ? (uint64_t)fingerprint_of(&wal) : 0);
}

bool paused_is_untouched(const struct paused_directory *p, const struct paused_database *d)
{
    return d->fingerprint != 0 && paused_fingerprint(p, d) == d->fingerprint && !paused_has_journal(p, d);
}

void paused_delete_database(const char *path)
{
    static const char *const suffixes[] = {"-shm", "-wal", "-journal", ""};
    char part[PAUSE_PATH_SIZE + 16];

    for (size_t i = 0; i < sizeof suffixes / sizeof suffixes[0]; i++) {
        snprintf(part, sizeof part, "%s%s", path, suffixes[i]);
        unlink(part);
    }
}

int paused_move(const char *from, const char *to, struct err *e)
{
    char spare[PAUSE_PATH_SIZE + 16];
    int rv;

    if (lstat(to, &(struct stat){0}) == 0) {
        return err_set(e, DUST_EXISTS, "cannot create %s, because another file has just taken that name", to);
    }
    if (rename(from, to) == 0) {
        return DUST_OK;
    }
    if (errno != EXDEV) {
        return err_sys(e, errno, "cannot move %s to %s", from, to);
    }
    snprintf(spare, sizeof spare, "%.*s" PARTIAL_NAME, (int)(patterns_file_name(to) - to), to);
    rv = file_copy(from, spare, to, e);
    if (rv == DUST_OK) {
        unlink(from);
    }
    return rv;
}

/* ---- the record and the mark ---- */

int paused_for_each(struct paused_directory *p, enum pause_finding finding, paused_step_fn step)
{
    int rv = DUST_OK;

    for (size_t i = 0; rv == DUST_OK && i < p->record.n_databases; i++) {
        if (p->record.databases[i].finding == finding) {
            rv = step(p, &p->record.databases[i]);
        }
    }
    return rv;
}

bool paused_has_changes(const struct paused_directory *p)
{
    for (size_t i = 0; i < p->record.n_databases; i++) {
        if (p->record.databases[i].finding != FOUND_UNCHANGED) {
            return true;
        }
    }
    return false;
}

#ifndef NDEBUG
/* An empty record reads as PAUSE_HANDING_OUT. The checks run while it is open. A phase is saved again at each start. */
static const bool transitions[PAUSE_DISCARDING + 1][PAUSE_DISCARDING + 1] = {
    [PAUSE_HANDING_OUT] = {[PAUSE_OPEN] = true, [PAUSE_DISCARDING] = true},
    [PAUSE_OPEN] = {[PAUSE_COLLECTING] = true, [PAUSE_DISCARDING] = true},
    [PAUSE_COLLECTING] = {[PAUSE_OPEN] = true, [PAUSE_DISCARDING] = true},
};
#endif

int paused_save(struct paused_directory *p, enum pause_phase phase)
{
    assert(phase == p->record.phase || transitions[p->record.phase][phase]);
    p->record.phase = phase;
    return pause_record_save(p->first, &p->record, &p->e);
}

int paused_flush(struct paused_directory *p)
{
    int fd = open(p->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int rv = syncfs(fd) == 0 ? DUST_OK : err_sys(&p->e, errno, "cannot flush %s", p->path);

    close(fd);
    if (rv != DUST_OK) {
        return rv;
    }
    p->record.is_flushed = true;
    return paused_save(p, p->record.phase);
}

static bool is_disk_full(const char *path)
{
    struct statvfs disk;

    return statvfs(path, &disk) == 0 && disk.f_blocks != 0 && disk.f_bavail * disk.f_frsize < FULL_DISK_BYTES;
}

static int await_parking(struct dfile *member, const char *directory, struct err *e)
{
    uint64_t fewest = UINT64_MAX, moved_ms = clock_ms();

    while (clock_ms() - moved_ms < PARKING_MS) {
        uint64_t n_left = 0;
        int rv = member_api->follow_pause(member, &n_left, e);

        if (rv != DUST_OK || n_left == 0) {
            return rv;
        }
        if (n_left < fewest) {
            fewest = n_left;
            moved_ms = clock_ms();
        }
        if (clock_ms() - moved_ms >= FULL_DISK_MS && is_disk_full(directory)) {
            return err_set(e, DUST_FULL, "the disk of %s is full. Free some space, and try again", directory);
        }
        poll(NULL, 0, PARKING_LOOK_MS);
    }
    return err_set(e, DUST_BUSY, "a database cannot be moved to the state directory. `dust databases` says why");
}

int paused_set_mark(struct paused_directory *p, bool is_marked)
{
    struct member_file member = {.f = NULL};
    int rv = DUST_OK;

    assert(is_marked || p->record.phase == PAUSE_COLLECTING || p->record.phase == PAUSE_DISCARDING);
    if (!is_marked) {
        unlink(DATA_FILE(p->first, PARKED_MARK));
        unlink(DATA_FILE(p->first, HAND_OUT_MARK));
        rv = folder_flush(DATA_DIR(p->first), &p->e);
    } else if (!hand_out_is_marked(p->first)) {
        rv = smallfile_save(DATA_DIR(p->first), HAND_OUT_MARK, "", 0, &p->e);
    }
    if (rv == DUST_OK) {
        rv = member_file_open(&member, p->first, &p->e);
    }
    if (rv == DUST_OK) {
        rv = await_parking(member.f, p->path, &p->e);
    }
    member_file_close(&member);
    if (rv == DUST_OK && is_marked && access(DATA_FILE(p->first, PARKED_MARK), F_OK) != 0) {
        rv = smallfile_save(DATA_DIR(p->first), PARKED_MARK, "", 0, &p->e);
    }
    return rv;
}

static enum tree_step delete_matching(void *pattern, const char *path, enum tree_kind kind)
{
    (void)kind;
    if (fnmatch(pattern, patterns_file_name(path), 0) == 0) {
        unlink(path);
    }
    return TREE_NEXT;
}

void paused_clear_stage(const struct paused_directory *p)
{
    tree_walk(DATA_DIR(p->first), 1, delete_matching, (char[]){STAGED_PREFIX "*"});
    tree_walk(DATA_FILE(p->first, DATA_OTHERS), 1, delete_matching, (char[]){STAGED_PREFIX "*"});
}

void paused_forget(struct paused_directory *p)
{
    assert(p->record.phase != PAUSE_OPEN); /* the operator's changes are collected or set aside first */

    /* The mark must not outlast the record, and the record must not outlast the stage, from which it would be reopened. */
    unlink(DATA_FILE(p->first, COMMITTED_MARK));
    unlink(DATA_FILE(p->first, PAUSE_RECORD));
    (void)folder_flush(DATA_DIR(p->first), NULL);
    paused_clear_stage(p);
    tree_walk(DATA_DIR(p->first), 1, delete_matching, (char[]){PAUSE_FILE_PREFIX "*"});
    (void)folder_flush(DATA_DIR(p->first), NULL);
    pause_record_clear(&p->record);
}

/* ---- the user's files ---- */

bool paused_is_state(const char *path)
{
    static const char pattern[] = "@(" DIRECTORY_MEMBER "|" FILE_STORE_PREFIX "*" FILE_STORE_SUFFIX ")"
                                  "?(" DATA_SUFFIX "|-journal|" DROPPED_SUFFIX "+([0-9.]))";

    return fnmatch(pattern, patterns_file_name(path), FNM_EXTMATCH) == 0;
}

struct walk {
    const char *directory;
    paused_visit_fn visit;
    void *ctx;
};

static enum tree_step visit_entry(void *walk, const char *path, enum tree_kind kind)
{
    const struct walk *w = walk;
    const char *name = patterns_file_name(path);
    bool is_at_top = name == path + strlen(w->directory) + 1;

    if (strcmp(name, SET_ASIDE_NAME) == 0 || strcmp(name, FORMER_CONTENT_DIR) == 0) {
        return TREE_NEXT;
    }
    if (kind == TREE_UNREADABLE || kind == TREE_LINK || (is_at_top && paused_is_state(path))) {
        return TREE_NEXT;
    }
    if (kind == TREE_DIRECTORY && !is_data_directory(path)) {
        return TREE_ENTER;
    }
    return w->visit(w->ctx, path, kind == TREE_DIRECTORY) ? TREE_NEXT : TREE_STOP;
}

void paused_visit(const char *directory, paused_visit_fn visit, void *ctx)
{
    tree_walk(directory, UINT_MAX, visit_entry, &(struct walk){directory, visit, ctx});
}

struct search {
    size_t name_offset;
    bool skips_members, has_found;
};

static bool note_visible_file(void *search, const char *path, bool is_state_directory)
{
    struct search *s = search;

    if (is_state_directory || path[s->name_offset] == '.' || (s->skips_members && label_exists(path))) {
        return true;
    }
    s->has_found = file_bytes(path) != 0;
    return !s->has_found;
}

bool paused_has_files(const char *directory, bool skips_members)
{
    struct search search = {.name_offset = strlen(directory) + 1, .skips_members = skips_members};

    paused_visit(directory, note_visible_file, &search);
    return search.has_found;
}

struct stripping {
    const char *directory;
    const struct resume_request *request;
};

static bool strip_label(void *stripping, const char *path, bool is_state_directory)
{
    const struct stripping *s = stripping;
    char database[PAUSE_PATH_SIZE] = "", first[PAUSE_PATH_SIZE];
    struct head_facts facts;
    bool is_wal;
    int fd;

    if (!is_state_directory) {
        return true;
    }
    snprintf(database, sizeof database, "%.*s", (int)(strlen(path) - strlen(DATA_SUFFIX)), path);
    if (!label_exists(database)) {
        return true;
    }

    /* A member further down keeps its databases. */
    if (directory_member_above(database, first) &&
        strlen(first) > strlen(s->directory) + strlen("/" DIRECTORY_MEMBER)) {
        return true;
    }
    is_wal = has_marks(database, false) && !plain_notes_is_rollback_mode(database);
    if (has_marks(database, false) && head_facts_read(AT_FDCWD, database, &facts) && !facts.is_in_file) {
        resume_request_tell(s->request,
            "%s was copied while it was in use, so it may lack the commits of the last few seconds before that.",
            database);
    }
    if (access(database, F_OK) == 0) {
        (void)checkpoint_recover(sqlite3_vfs_find("unix"), database, NULL);
    }
    unlink(DATA_FILE(database, "socket"));
    tree_walk(path, 1, delete_matching, (char[]){"*"});
    rmdir(path);
    content_unmark_copy(database);
    if (is_wal && (fd = open(database, O_WRONLY | O_NOFOLLOW | O_CLOEXEC)) >= 0) {
        paused_set_wal_mode(fd, true);
        close(fd);
    }
    return true;
}

void paused_strip_labels(const char *directory, const struct resume_request *request)
{
    paused_visit(directory, strip_label, &(struct stripping){directory, request});
}
