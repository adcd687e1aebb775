#include "tools/dust/restore/waiting_member.h"

#include <stdio.h>

#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/local_files.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/pause_record.h"
#include "tools/dust/common/sync_status.h"
#include "tools/dust/run/files/excluded_path.h"
#include "tools/dust/run/files/settings.h"
#include "vfs/paths/sync_names.h"

#define HOLDER "SELECT printf('member %d at %s', member, address) FROM temp.dust_locks WHERE name = ? AND NOT is_self"
#define IS_ONLY_HOLDER "SELECT count(*) = 1 AND id = (SELECT holder FROM state) FROM temp.dust_members"

struct destination {
    char path[PATH_MAX];
    char lock[LOCK_NAME_SIZE]; /* for which the member waits, and whose directories have the path; or empty */
};

static void note_lock(void *destination, const struct sync_status *status)
{
    struct destination *d = destination;

    if (!status->is_holder && local_files_is_covered(status->directories, d->path)) {
        snprintf(d->lock, sizeof d->lock, "%s", status->lock);
    }
}

/* Opens the lock's store of files, whose connection also shows the locks. Returns NULL if there is none yet. */
static sqlite3 *open_store(const struct request *r, const char *first, const char *lock)
{
    struct sync_settings settings = {.lock = lock};
    char path[PATH_MAX];
    sqlite3 *db = NULL;

    snprintf(settings.first, sizeof settings.first, "%s", first);
    if (!is_member(sync_store_path(&settings, path))) {
        return NULL;
    }
    return open_running(r, path, &db) == EXIT_OK ? db : NULL;
}

static int check_member(const struct request *r, const char *first, const char *to)
{
    struct destination d = {.lock = ""};
    char *holder;
    sqlite3 *store;
    int rv = EXIT_OK;

    if (pause_record_exists(first) || !sync_resolve_path(to, d.path)) {
        return EXIT_OK;
    }
    sync_status_visit(first, note_lock, &d);
    if (d.lock[0] == '\0' || excluded_path_is(first, d.path)) {
        return EXIT_OK;
    }
    store = open_store(r, first, d.lock);
    holder = store != NULL ? one_text(store, HOLDER, d.lock) : NULL;

    /* A single member keeps its edits between two starts. Its program may be failing for want of this very file. */
    if (holder != NULL) {
        rv = complain(EXIT_BUSY,
            "nothing was restored, because %s runs the program, and this machine would set %s aside. Restore it on "
            "that machine, or run `dust pause` here first",
            holder, to);
    } else if (store == NULL || one_int(store, IS_ONLY_HOLDER, 0) == 0) {
        rv = complain(EXIT_BUSY,
            "nothing was restored, because no member runs the program now, and this machine would set %s aside. "
            "Restore it where the program starts, or run `dust pause` here first",
            to);
    }
    sqlite3_free(holder);
    sqlite3_close(store);
    return rv;
}

int waiting_member_check_destination(const struct request *r, const char *to)
{
    char first[REAL_PATH_SIZE];

    if (member_responsible_for(to, first)) {
        return check_member(r, first, to);
    }

    /* A directory of --files may lie anywhere, so only the member whose archive is restored leads to it. */
    return is_member(first_database_named(r->args[0], first)) ? check_member(r, first, to) : EXIT_OK;
}
