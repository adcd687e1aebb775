/* Detects that a member's database file or data directory was removed, renamed or replaced while it was open.
 *
 * The functions are declared in database.h. They only call stat() and never open a file, because closing any descriptor
 * of app.db would release this process's POSIX locks on it. */
#include <limits.h>
#include <stdio.h>

#include "vfs/db/database.h"
#include "vfs/util/place.h"

static int moved_error(const char *name, const char *kind, struct err *e)
{
    return err_set(e, DUST_MOVED,
        "%s is not the %s any more that this member has open: it was removed, renamed or replaced. Nothing is "
        "written here until that %s is back under its name (mv); then it goes on by itself. If it is lost: while "
        "this program runs, VACUUM INTO saves what the member has; if other members are well, remove this one there "
        "and join anew",
        name, kind, kind);
}

int database_file_in_place(struct database *db, struct err *e)
{
    return place_lost(&db->app_place, db->path) ? moved_error(db->path, "file", e) : DUST_OK;
}

int database_in_place(struct database *db, struct err *e)
{
    char name[PATH_MAX + 16];

    if (database_file_in_place(db, e) != DUST_OK) {
        return DUST_MOVED;
    }
    snprintf(name, sizeof name, "%s/host", db->dir);
    if (place_lost(&db->host_place, name)) {
        return moved_error(db->dir, "folder", e);
    }
    snprintf(name, sizeof name, "%s/raft", db->dir);
    return place_lost(&db->raft_place, name) ? moved_error(name, "folder", e) : DUST_OK;
}
