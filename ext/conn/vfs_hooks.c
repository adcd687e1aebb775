#include "ext/conn/vfs_hooks.h"

#include <sqlite3ext.h>

#include "ext/conn/conn.h"
#include "ext/member/open.h"
#include "ext/member/options.h"
#include "ext/member/permission.h"
#include "ext/member/registry.h"
#include "vfs/util/ownership.h"

static int open_database(
    struct sqlite_lib *lib, const char *name, int flags, struct database **db, int *consistency, struct err *e)
{
    struct hosted *h = NULL;
    int rv = open_member(lib, name, flags, &h, e);

    if (rv == DUST_OK && h != NULL) {
        *db = h->db;
        ownership_follow_directory(name); /* only now is it certain that the directory belongs to this file */
        (void)options_read_consistency(lib, name, consistency, e); /* open_member has checked it */
    }
    return rv;
}

static bool is_member(const char *path, int len)
{
    return registry_find(path, len) != NULL;
}

static void log_failure(struct sqlite_lib *lib, int rc, const struct err *e)
{
    lib->api->log(rc, "dust: %s", e->text);
}

const struct host vfs_hooks = {
    .permission = permission_at_open,
    .open = open_database,
    .rejoin = registry_rejoin,
    .close = registry_unpin,
    .is_member = is_member,
    .connected = conn_connected,
    .files_of = conn_files,
    .closing = conn_closing,
    .last_closing = registry_last_closing,
    .failed = log_failure,
};
