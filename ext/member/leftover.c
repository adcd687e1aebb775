#include "ext/member/leftover.h"

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/member/new_cluster.h"
#include "ext/util/folder.h"
#include "raft/identity/bootstrap_file.h"
#include "raft/identity/member.h"
#include "vfs/disk/checkpoint.h"
#include "vfs/disk/unmark.h"
#include "vfs/format/lineage.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/placeholder.h"
#include "vfs/util/off_stack.h"

static bool is_missing(const char *path, const char *suffix)
{
    OFF_STACK(char, name, PATH_SIZE + 32);

    snprintf(name, PATH_SIZE + 32, "%s%s", path, suffix);
    return access(name, F_OK) != 0 && errno == ENOENT;
}

bool leftover_is(const char *path)
{
    OFF_STACK(char, dir, PATH_SIZE + 8);
    struct stat st;

    if (abandoned_is_marked(data_dir(dir, PATH_SIZE + 8, path))) {
        return true;
    }
    return is_missing(dir, "/" DATA_MEMBER) && is_missing(dir, "/" DATA_LABEL) &&
           (is_missing(dir, "/" DATA_LOG) || (placeholder_stat(path, &st) == 0 ? st.st_size == 0 : errno == ENOENT));
}

/* Undo what the abandoned member has done to the database. */
static int restore_database(struct database *db, const struct member *self, struct err *e)
{
    int rv = is_missing(db->path, "") ? DUST_OK : checkpoint_recover(db->base, db->path, e);
    struct file_facts file = unmark_inspect(db->base, db->path);
    struct database_content content;

    if (rv != DUST_OK || file.kind == FILE_MISSING || file.kind == FILE_EMPTY || file.kind == FILE_PLAIN) {
        return rv;
    }
    if (self->id == 1) { /* the next cluster continues whatever this one would have continued */
        struct vid origin = origin_of_abandoned(&self->cluster);

        rv = unmark_copy(db->base, db->path, e);
        return rv == DUST_OK ? new_cluster_record_origin(db->base, db->path, &origin, NULL, e) : rv;
    }

    /* A member that joined has only a copy of the cluster's data, so its file is emptied. */
    rv = database_open_file(db, &content, e);
    if (rv == DUST_OK && content.marked) {
        rv = leftover_empty_database(db, e);
    }

    /* Forget what opening the file has set, because the next member uses the same object. */
    database_unhost(db);
    db->page_size = 0;
    db->alone = db->marked_alone = false;
    return rv;
}

int leftover_empty_database(struct database *db, struct err *e)
{
    const sqlite3_io_methods *m = db->file->pMethods;
    bool done = m->xLock(db->file, SQLITE_LOCK_SHARED) == SQLITE_OK &&
                m->xLock(db->file, SQLITE_LOCK_RESERVED) == SQLITE_OK &&
                m->xLock(db->file, SQLITE_LOCK_EXCLUSIVE) == SQLITE_OK && m->xTruncate(db->file, 0) == SQLITE_OK &&
                m->xSync(db->file, SQLITE_SYNC_NORMAL) == SQLITE_OK;

    m->xUnlock(db->file, SQLITE_LOCK_NONE);
    return done ? DUST_OK
                : err_set(
                      e, DUST_IO, "cannot empty %s: another program has locked it, or the disk has failed", db->path);
}

int leftover_clear(struct database *db, struct err *e)
{
    OFF_STACK(struct member, self, 1);
    int rv = DUST_OK;

    if (!leftover_is(db->path)) {
        return folder_refuse(db->path, e);
    }
    if (!is_missing(db->dir, "/" DATA_MEMBER) && !placeholder_exists(db->path)) { /* that goes with the rest */
        rv = member_load(db->dir, self, e);
        if (rv == DUST_OK) {
            rv = restore_database(db, self, e);
        }
    }
    return rv == DUST_OK ? folder_clear(db->path, e) : rv;
}
