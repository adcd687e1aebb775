#include "tools/dust/run/pause/copied_log.h"

#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "ext/dust.h"
#include "ext/util/folder.h"
#include "raft/identity/label.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/common/former_content.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/restore/restored.h"
#include "tools/dust/run/pause/paused_directory.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/plain_notes.h"
#include "vfs/util/fd.h"
#include "vfs/util/file_tests.h"
#include "vfs/util/tree.h"

#define STAGED_FOLDER "replayed"

struct replay {
    const char *directory;
    char staged[DATA_PATH_SIZE];
};

void copied_log_stage(const char *directory, const char *first, const struct resume_request *request)
{
    char work[PATH_MAX] = "", *sql = NULL, *report = NULL;
    sqlite3 *db = NULL;

    /* A member that has stopped in order has no page store, and all of its commits are in the files. */
    if (!file_exists(DATA_FILE(first, DATA_PAGES)) || file_exists(DATA_FILE(first, STAGED_FOLDER))) {
        return;
    }
    if (former_content_path(first, STAGED_FOLDER, work) && dust_register() == SQLITE_OK &&
        sqlite3_open(":memory:", &db) == SQLITE_OK) {
        sql = sqlite3_mprintf("SELECT dust_recover(?, %Q, 'copy')", work);
        report = one_text(db, sql, directory);
    }
    if (report == NULL) {
        resume_request_tell(request, "The log in this copy cannot be used for all databases: %s.", sqlite3_errmsg(db));
    }

    /* After a failure it has those that could be recovered. */
    (void)rename(work, DATA_FILE(first, STAGED_FOLDER));
    sqlite3_free(report);
    sqlite3_free(sql);
    sqlite3_close(db);
}

void copied_log_discard(const char *first)
{
    restored_discard(DATA_FILE(first, STAGED_FOLDER));
}

/* The recovery has noted the copy's cluster as the origin, but the outside record decides which cluster goes on. */
static bool make_like(const char *database, const char *recovered)
{
    static const uint8_t no_origin[ORIGIN_SIZE];
    int fd = open(recovered, O_WRONLY | O_NOFOLLOW | O_CLOEXEC);
    bool is_made = fd >= 0 && pwrite(fd, no_origin, sizeof no_origin, ORIGIN_OFFSET) == sizeof no_origin;

    if (is_made) {
        ownership_copy_exactly(database, fd);
        paused_set_wal_mode(fd, !plain_notes_is_rollback_mode(database));
        is_made = fsync(fd) == 0;
    }
    fd_close(fd);
    return is_made;
}

/* A database that the operator has deleted or replaced since the copy stays so. */
static bool is_copied_file(const char *database)
{
    return label_exists(database) && file_exists(database) && (has_marks(database, false) || file_bytes(database) == 0);
}

static enum tree_step replace_file(void *replay, const char *recovered, enum tree_kind kind)
{
    const struct replay *r = replay;
    char database[PAUSE_PATH_SIZE], journal[PAUSE_PATH_SIZE + 8];

    if (kind != TREE_FILE) {
        return TREE_ENTER;
    }
    snprintf(database, sizeof database, "%s%s", r->directory, recovered + strlen(r->staged));
    if (paused_is_state(database) || !is_copied_file(database) || !make_like(database, recovered)) {
        return TREE_NEXT;
    }

    /* The journal of a checkpoint belongs to the former file. */
    snprintf(journal, sizeof journal, "%s-journal", database);
    unlink(journal);
    if (rename(recovered, database) == 0) {
        (void)folder_flush_parent(database, NULL);
    }
    return TREE_NEXT;
}

void copied_log_put_in_place(const char *directory, const char *first)
{
    struct replay r = {.directory = directory};

    snprintf(r.staged, sizeof r.staged, "%s", DATA_FILE(first, STAGED_FOLDER));
    if (file_exists(r.staged)) {
        tree_walk(r.staged, DATABASE_DEPTH_MAX, replace_file, &r);
        copied_log_discard(first);
    }
}
