#include "tools/dust/run/pause/collect.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>

#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/run/pause/reopen.h"
#include "vfs/format/mark.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/plain_notes.h"
#include "vfs/util/fd.h"
#include "vfs/util/file_rights.h"

#define PIECE_BYTES 65536U

/* ---- freeing the paths ---- */

/* Takes the plain file from its path, unless it was changed or opened after the comparison. */
static int free_path(struct paused_directory *p, struct paused_database *d)
{
    const char *path = OWN_PATH(p, d, "");
    int rv;

    if (paused_fingerprint(p, d) != d->compared) {
        return err_set(&p->e, DUST_REFUSED, STILL_WRITTEN, path);
    }
    if (d->compared == 0) {
        return DUST_OK; /* it has no plain file */
    }
    rv = paused_check_unused(path, &p->e);
    if (rv != DUST_OK) {
        return rv;
    }

    /* The file goes before its WAL. After a kill in between, it would otherwise pass for one that was put back. */
    if (d->finding == FOUND_UNCHANGED) {
        rv = reopen_keep(p, d, path);
    } else if (unlink(path) != 0) {
        rv = err_sys(&p->e, errno, "cannot remove %s", path);
    }
    if (rv == DUST_OK) {
        paused_delete_database(path);
    }
    return rv;
}

static int free_paths(struct paused_directory *p)
{
    int rv = paused_for_each(p, FOUND_UNCHANGED, free_path);

    if (rv == DUST_OK) {
        rv = paused_for_each(p, FOUND_CHANGED, free_path);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    paused_strip_labels(p->path, &p->request);

    /* Once one database is committed, the rest of the directory has to follow, even after a power cut. */
    if (paused_has_changes(p)) {
        rv = paused_flush(p);
    }
    return rv == DUST_OK ? paused_set_mark(p, false) : rv;
}

/* ---- one database ---- */

/* An open through the member moves a stand-in to its free path, and imports a plain file. */
static int open_once(struct paused_directory *p, const char *path)
{
    sqlite3 *db = NULL;
    int rv = DUST_OK;

    if (open_in_member(p->first, path, &db) != SQLITE_OK) {
        rv = err_set(&p->e, DUST_AGAIN, "cannot open %s: %s", path, sqlite3_errmsg(db));
    }
    sqlite3_close(db);
    return rv;
}

static int move_back(struct paused_directory *p, struct paused_database *d)
{
    char path[PAUSE_PATH_SIZE];
    int rv = paused_look_up(p, d->id, path, &(uint64_t){0});

    if (rv != DUST_OK) {
        return rv == DUST_NOTFOUND ? DUST_OK : rv;
    }
    rv = open_once(p, path);
    return rv == DUST_OK ? reopen_note_placed(p, d) : rv;
}

/* Compares the file with the database, whose write lock is held. Of the header, only what an application can set counts:
 * the bytes from the schema's format up to the application's id. */
static bool has_same_content(const struct content *database, int fd, uint64_t size)
{
    enum { SETTINGS_BEGIN = 44, SETTINGS_END = 72 };
    static uint8_t ours[PIECE_BYTES], theirs[PIECE_BYTES];
    struct err e;

    if (!database->is_locked || member_api->size(database->member.f) != size) {
        return false;
    }
    for (uint64_t at = 0; at < size; at += PIECE_BYTES) {
        size_t n = size - at < PIECE_BYTES ? (size_t)(size - at) : PIECE_BYTES;

        if (member_api->read(database->member.f, ours, n, at, &e) != DUST_OK ||
            pread(fd, theirs, n, (off_t)at) != (ssize_t)n) {
            return false;
        }
        if (at == 0) {
            memcpy(theirs, ours, SETTINGS_BEGIN);
            memcpy(theirs + SETTINGS_END, ours + SETTINGS_END, HEADER_SIZE - SETTINGS_END);
        }
        if (memcmp(ours, theirs, n) != 0) {
            return false;
        }
    }
    return true;
}

/* Commits the pages of the file that differ, if any do. Returns an errno value. */
static int replace_content(struct paused_directory *p, const char *path, int fd)
{
    struct content database;
    struct stat st;
    int error = content_open(&database, &p->rules, path);

    if (error == 0 && fstat(fd, &st) == 0) {
        content_lock(&database, CONTENT_LOCK_WAIT_MS);
        if (!has_same_content(&database, fd, (uint64_t)st.st_size)) {
            resume_request_tell(&p->request, "The database %s has changed.", path);
            error = content_commit(&database, fd, &st, NULL);
        }
        file_rights_copy(FD_LINK(fd), path, S_IRUSR | S_IWUSR);
        ownership_follow(path);
    } else if (error == 0) {
        error = errno;
    }
    content_close(&database);
    return error;
}

/* A file that cannot be imported is replicated with the other files. */
static int import_new(struct paused_directory *p, struct paused_database *d)
{
    const char *path = OWN_PATH(p, d, "");
    int rv = reopen_keep_copy(p, d);

    if (rv == DUST_OK) {
        rv = reopen_note_placed(p, d);
    }
    if (rv == DUST_OK && access(path, F_OK) == 0 && open_once(p, path) == DUST_OK) {
        resume_request_tell(&p->request, "The database %s is new.", path);
    }
    return rv;
}

static int commit_changed(struct paused_directory *p, struct paused_database *d)
{
    const char *staged = STAGED_PATH(p, d, "");
    char path[PAUSE_PATH_SIZE];
    int rv = paused_look_up(p, d->id, path, &(uint64_t){0}), fd, error;

    assert(p->record.phase == PAUSE_COLLECTING && !hand_out_is_marked(p->first)); /* a reopening goes by both */
    if (rv == DUST_NOTFOUND) { /* it was dropped, so this is a new file */
        rv = paused_move(staged, OWN_PATH(p, d, ""), &p->e);
        return rv == DUST_OK ? import_new(p, d) : rv;
    }
    if (rv != DUST_OK) {
        return rv;
    }
    fd = open(staged, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) {
        return err_sys(&p->e, errno, "cannot read %s", staged);
    }
    error = replace_content(p, path, fd);
    close(fd);
    if (error != 0) {
        return err_sys(&p->e, error, "cannot commit %s", path);
    }
    plain_notes_set_rollback_mode(path, !paused_is_in_wal_mode(staged));
    return reopen_keep(p, d, staged);
}

static int drop_deleted(struct paused_directory *p, struct paused_database *d)
{
    char path[PAUSE_PATH_SIZE], *answer;
    int rv = paused_look_up(p, d->id, path, &(uint64_t){0});

    if (rv != DUST_OK) {
        return rv == DUST_NOTFOUND ? DUST_OK : rv;
    }
    answer = one_text(p->member, "SELECT dust_drop(?)", path + strlen(p->path) + 1);
    if (answer == NULL) {
        return err_set(&p->e, DUST_AGAIN, "cannot drop %s: %s", path, sqlite3_errmsg(p->member));
    }
    sqlite3_free(answer);
    resume_request_tell(&p->request, "The database %s is gone.", path);
    return DUST_OK;
}

/* If the member's file was replaced on every machine, no member has pages to commit on top of. The database begins anew then. */
static int move_back_or_drop(struct paused_directory *p, struct paused_database *d)
{
    bool may_lack_pages = p->record.is_inherited || d->fingerprint == 0;
    int rv = move_back(p, d);

    return rv == DUST_AGAIN && may_lack_pages ? drop_deleted(p, d) : rv;
}

int collect_databases(struct paused_directory *p)
{
    int rv = paused_save(p, PAUSE_COLLECTING);

    if (rv == DUST_OK) {
        rv = free_paths(p);
    }
    if (rv == DUST_OK) {
        rv = paused_for_each(p, FOUND_UNCHANGED, move_back);
    }
    if (rv == DUST_OK) {
        rv = paused_for_each(p, FOUND_CHANGED, move_back_or_drop);
    }
    if (rv == DUST_OK) {
        rv = paused_for_each(p, FOUND_CHANGED, commit_changed);
    }
    if (rv == DUST_OK) {
        rv = paused_for_each(p, FOUND_NEW, import_new);
    }
    return rv == DUST_OK ? paused_for_each(p, FOUND_DELETED, drop_deleted) : rv;
}
