/* Detects that a member's database file or data directory was removed, renamed or replaced while it was open.
 *
 * The functions are declared in database.h. They only call stat() and never open a file, because closing any descriptor
 * of app.db would release this process's POSIX locks on it. */

#include "vfs/db/database.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/place.h"

/* Says that a file or directory is no longer in its place, or else that the database has left the member. dust itself
 * moves the files of a database that was dropped or renamed, while connections may still have them open. */
static int moved_error(const struct database *db, const char *name, const char *kind, struct err *e)
{
    if (db->id != 0 && atomic_load(&db->left)) {
        err_set(e, DUST_CLOSED, "%s", database_left_text(db));
        return DUST_MOVED;
    }
    return err_set(e, DUST_MOVED,
        "%s is no longer the %s that this member opened: it was removed, renamed or replaced. Move that %s back (mv), "
        "and the member resumes writing by itself. If it is lost, save the data with VACUUM INTO before this program "
        "exits. If the rest of the cluster is healthy, run dust_remove(id) on another member, delete this database and "
        "its state directory, and join again",
        name, kind, kind);
}

int database_file_in_place(struct database *db, struct err *e)
{
    if (!place_lost(&db->app_place, db->path) || place_is(&db->app_place, DATA_IN(db->dir, DATA_PLACEHOLDER))) {
        return DUST_OK;
    }
    /* A placeholder may have got its real name between the two looks. */
    return place_lost(&db->app_place, db->path) ? moved_error(db, db->path, "file", e) : DUST_OK;
}

bool database_is_abandoned(struct database *db)
{
    char name[PATH_SIZE + 16];
    bool is_deleted = place_is_deleted(db->lock.fd, data_in(name, sizeof name, db->dir, DATA_HOST)) ||
                      users_file_is_deleted(&db->users, db->path);

    return is_deleted && users_are_none(&db->users);
}

int database_in_place(struct database *db, struct err *e)
{
    char name[PATH_SIZE + 16];

    if (database_file_in_place(db, e) != DUST_OK) {
        return DUST_MOVED;
    }
    if (place_lost(&db->host_place, data_in(name, sizeof name, db->dir, DATA_HOST))) {
        return moved_error(db, db->dir, "directory", e);
    }
    data_in(name, sizeof name, db->dir, DATA_LOG);
    return place_lost(&db->raft_place, name) ? moved_error(db, name, "directory", e) : DUST_OK;
}
