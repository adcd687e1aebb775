#include "ext/conn/vfs_hooks.h"

#include <sqlite3ext.h>

#include "ext/conn/admin.h"
#include "ext/conn/conn.h"
#include "ext/conn/savepoint.h"
#include "ext/conn/unseen_commit.h"
#include "ext/member/added_registry.h"
#include "ext/member/environment.h"
#include "ext/member/first_use.h"
#include "ext/member/in_effect.h"
#include "ext/member/open.h"
#include "ext/member/permission.h"
#include "ext/member/registry.h"
#include "ext/util/sqlite_api.h"
#include "vfs/file/file.h"
#include "vfs/paths/ownership.h"

static _Thread_local struct database_options opening; /* of the file that this thread is opening */

/* Finds, starts or joins the member for a file that SQLite is opening, and pins it. It leaves *db as it is for a plain
 * database. */
static int open_database(
    struct sqlite_lib *lib, const char *name, int flags, struct database **db, int *consistency, struct err *e)
{
    struct database_options options;
    struct hosted *h = NULL;
    int rv = open_member(lib, name, flags, NULL, &h, e);

    if (rv != DUST_OK || h == NULL) {
        return rv;
    }
    ownership_follow_directory(name); /* only now is it certain that the directory belongs to this file */
    rv = in_effect_for_connection(lib, h, name, &options, e);
    if (rv != DUST_OK) {
        registry_unpin(h->db);
        return rv;
    }
    *db = h->db;
    *consistency = (int)options.consistency;

    /* The struct dfile does not exist yet. It gets the options in opened(), on this thread. */
    opening = options;
    return DUST_OK;
}

static void opened(struct dfile *f)
{
    file_set_options(f, &opening);
}

static bool is_member(const char *path, int len)
{
    return registry_find(path, len) != NULL || added_registry_is_open(path, len);
}

static bool expects_member(struct sqlite_lib *lib, const char *path, const char *uri)
{
    return registry_is_member_path(path) || (uri != NULL && lib->api->uri_parameter(uri, "bind") != NULL) ||
           environment_makes_member(path, uri != NULL ? lib->api->uri_parameter(uri, "member") : NULL);
}

static void log_failure(struct sqlite_lib *lib, int rc, const struct err *e)
{
    sqlite_api_logf(lib, e->code == DUST_CLOSED ? SQLITE_WARNING | REPORT_CLOSED_EXTENSION : rc, "%s", e->text);
}

const struct host vfs_hooks = {
    .permission = permission_at_open,
    .open = open_database,
    .opened = opened,
    .use = first_use_at_open,
    .rejoin = registry_rejoin,
    .close = registry_unpin,
    .is_member = is_member,
    .expects_member = expects_member,
    .connected = conn_connected,
    .files_of = conn_files,
    .is_admin = admin_is_on,
    .end_admin = admin_end,
    .closing = conn_closing,
    .last_closing = registry_last_closing,
    .checkpoint = registry_checkpoint,
    .failed = log_failure,
    .write_failed = unseen_commit_write_failed,
    .error_reported = savepoint_error_reported,
};
