#include "ext/conn/vfs_hooks.h"

#include <sqlite3ext.h>
#include <string.h>

#include "ext/conn/conn.h"
#include "ext/member/begin.h"
#include "ext/member/options.h"
#include "ext/member/permission.h"
#include "ext/member/registry.h"
#include "ext/util/pragma.h"

#define PREPARE_BUSY_MS 5000

/* Takes the database of a new cluster out of WAL mode and gives it a first page, using the underlying VFS. */
static int prepare_first_member(struct sqlite_lib *lib, const char *path, struct err *e)
{
    const sqlite3_api_routines *api = lib->api;
    sqlite3 *db = NULL;
    int rv = DUST_OK;

    if (api->open_v2(path, &db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE, lib->base->zName) != SQLITE_OK ||
        api->busy_timeout(db, PREPARE_BUSY_MS) != SQLITE_OK ||
        api->exec(db, "PRAGMA journal_mode=DELETE", NULL, NULL, NULL) != SQLITE_OK ||
        pragma_create_first_page(lib, db) != SQLITE_OK) {
        rv = err_set(e, DUST_REFUSED, "%s cannot become a member: %s", path, api->errmsg(db));
    }
    api->close(db);
    return rv;
}

static int open_database(
    struct sqlite_lib *lib, const char *name, struct database **db, int *consistency, struct err *e)
{
    struct start_options o;
    struct hosted *h = NULL;
    bool member;
    int rv;

    start_options_init(&o);
    rv = options_read_uri(lib, name, &o, e);
    if (rv != DUST_OK) {
        return rv;
    }
    member = registry_find(name, (int)strlen(name)) != NULL || registry_is_member_path(name);
    if (!member && o.bind == NULL) {
        rv = options_read_environment(lib, name, &o, e);
    }
    if (!member && o.bind == NULL) {
        return rv; /* a plain database, unless the environment is refused */
    }
    rv = options_check_uri(lib, name, e);
    rv = rv == DUST_OK ? options_read_consistency(lib, name, consistency, e) : rv;
    if (rv != DUST_OK) {
        return rv;
    }
    o.db.consistency = CONSISTENCY_LOCAL; /* the default for the other connections of this process */
    if (member) {
        rv = registry_resume(lib, name, &o, &h, e);
    } else {
        if (o.join != NULL) {
            rv = registry_join(lib, name, &o, &h, e);
        } else {
            rv = begin_check_own(&o, e);
            if (rv == DUST_OK) {
                rv = prepare_first_member(lib, name, e);
            }
            if (rv == DUST_OK) {
                rv = registry_start(lib, name, &o, &h, e);
            }
        }
        if (rv != DUST_OK && registry_is_member_path(name)) {
            /* Another thread or process made it a member first. */
            rv = registry_resume(lib, name, &o, &h, e);
        }
    }
    if (rv == DUST_OK && h == NULL) {
        /* It has just left its cluster. Start over: it is now a plain database, or is to become a new member. */
        return open_database(lib, name, db, consistency, e);
    }
    if (rv == DUST_OK) {
        *db = h->db;
    }
    return rv;
}

static void close_database(struct database *db)
{
    (void)db; /* a member keeps running until the process ends */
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
    .close = close_database,
    .is_member = is_member,
    .connected = conn_connected,
    .files_of = conn_files,
    .closing = conn_closing,
    .failed = log_failure,
};
