#include "tools/dust/common/member_file.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "ext/dust.h"
#include "ext/sql/archive_api.h"
#include "ext/util/version.h"

const struct run_api *member_api;

/* Fetches one of the library's private tables of functions, and checks that its version is the command's. */
bool private_api_get(const char *type, const void **out)
{
    sqlite3_stmt *stmt = NULL;
    sqlite3 *db = NULL;

    /* The library does not export these tables. A SQL function stores the address through the pointer that is bound
     * here. */
    *out = NULL;
    if (dust_register() == SQLITE_OK && sqlite3_open(":memory:", &db) == SQLITE_OK &&
        sqlite3_prepare_v2(db, ARCHIVE_API_SQL, -1, &stmt, NULL) == SQLITE_OK &&
        sqlite3_bind_pointer(stmt, 1, (void *)out, type, NULL) == SQLITE_OK) {
        sqlite3_step(stmt);
    }
    sqlite3_finalize(stmt);
    sqlite3_close(db);
    return *out != NULL && strcmp(*(const char *const *)*out, DUST_VERSION_TEXT) == 0;
}

static void find_api(void)
{
    const void *api;

    member_api = private_api_get(RUN_API_TYPE, &api) ? api : NULL;
}

/* Opens a member's database directly through dust's VFS, without a SQLite connection. */
int member_file_open(struct member_file *m, const char *path, struct err *e)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    sqlite3_vfs *vfs;
    char *journal;

    pthread_once(&once, find_api);
    vfs = sqlite3_vfs_find("dust");
    if (member_api == NULL || vfs == NULL) {
        return err_set(e, DUST_VERSION, OTHER_LIBRARY);
    }

    /* xOpen needs a name in SQLite's own layout, with the journal's name and the URI parameters behind it. */
    journal = sqlite3_mprintf("%s-journal", path);
    *m = (struct member_file){.api = member_api,
        .memory = calloc(1, (size_t)vfs->szOsFile),
        .name = journal != NULL ? sqlite3_create_filename(path, journal, "", 0, NULL) : NULL};
    sqlite3_free(journal);
    if (m->memory != NULL && m->name != NULL &&
        vfs->xOpen(vfs, m->name, m->memory, SQLITE_OPEN_MAIN_DB | SQLITE_OPEN_READWRITE, NULL) == SQLITE_OK) {
        m->f = member_api->file_of(m->memory);
    }
    if (m->f == NULL) {
        member_file_close(m);
        return err_set(e, DUST_NOTFOUND, "%s cannot be opened as a member. `dust status %s` shows why", path, path);
    }

    /* This file must not count as a user, or a program's last close would not be the last. */
    member_api->stand_by(m->f);
    return DUST_OK;
}

void member_file_close(struct member_file *m)
{
    if (m->memory != NULL && m->memory->pMethods != NULL) {
        m->memory->pMethods->xClose(m->memory);
    }
    free(m->memory);
    sqlite3_free_filename((char *)m->name);
    *m = (struct member_file){.f = NULL};
}
