#include "ext/member/first_use.h"

#include <errno.h>
#include <unistd.h>

#include "ext/member/opener.h"
#include "raft/identity/database_name.h"
#include "vfs/disk/unmark.h"
#include "vfs/file/file.h"
#include "vfs/file/layout.h"
#include "vfs/paths/placeholder.h"
#include "vfs/store/head_facts.h"

static enum opener opener(void)
{
    return &dust_opener != NULL ? dust_opener : OPENER_PROGRAM;
}

static bool is_missing(const char *path)
{
    struct stat st;

    return lstat(path, &st) != 0 && errno == ENOENT;
}

bool first_use_is_deferred(const char *path)
{
    return opener() == OPENER_RUN && !is_directory_member(path) && is_missing(path);
}

/* Removes the record that the first database was deleted, if this open brings it back. False: a program under `dust
 * run` has deleted this first database, and the open may not create it. */
static bool revive_if_deleted(struct dfile *f, int flags)
{
    const char *note = DATA_IN(f->db->dir, DATA_DELETED);

    if (is_missing(note)) {
        return true;
    }
    if ((flags & SQLITE_OPEN_CREATE) == 0 && head_facts_is_blank(f->db->path)) {
        return false;
    }
    unlink(note);
    return true;
}

/* Decides whether this open gives a placeholder the database's real name, or fails as it would on a missing file. */
int first_use_at_open(struct dfile *f, int flags, struct err *e)
{
    const char *path = f->db->path;

    if (f->placeholder == NULL) {
        return opener() != OPENER_PROGRAM || revive_if_deleted(f, flags) ? DUST_OK : DUST_NOTFOUND;
    }

    /* dust's own opens must not make the file appear before the cluster has data. */
    if (opener() != OPENER_PROGRAM) {
        if (!layout_is_new(f)) {
            (void)placeholder_try_use(path, NULL);
        }
        return DUST_OK;
    }

    /* To the program, a database without data does not exist until the program creates it. */
    if ((flags & SQLITE_OPEN_CREATE) == 0 && layout_is_new(f) && is_missing(path)) {
        return DUST_NOTFOUND;
    }
    return placeholder_use(path, e);
}

/* Turns the unused file that version 0.3.0 has left at the database's path into a placeholder, and removes its
 * DATA_UNUSED file. */
int first_use_migrate(struct database *db, struct err *e)
{
    struct file_facts file;
    int rv;

    if (opener() != OPENER_RUN || is_missing(DATA_IN(db->dir, DATA_UNUSED))) {
        return DUST_OK;
    }
    if (!placeholder_exists(db->path) && !users_of_member(db->path)) {
        /* Play back a hot journal first, so that the header tells whether the file is blank. */
        rv = checkpoint_recover(db->base, db->path, e);
        if (rv != DUST_OK) {
            return rv;
        }
        file = unmark_inspect(db->base, db->path);
        rv = file.kind == FILE_MARKED && file.is_blank ? placeholder_take_back(db->path, e) : DUST_OK;
        if (rv != DUST_OK) {
            return rv;
        }
    }
    unlink(DATA_IN(db->dir, DATA_UNUSED));
    return DUST_OK;
}
