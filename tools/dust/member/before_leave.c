#include "tools/dust/member/before_leave.h"

#include "ext/member/opener.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/run/files/last_write_out.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/clock.h"

#define LOOK_MS 100
#define CATCH_UP_MS 5000
#define NEXT_PATH "SELECT min(path) FROM temp.dust_databases WHERE path > ifnull(?, '') AND "
#define NEXT_BLOCKED NEXT_PATH "state = 'blocked'"
#define NEXT_STORE NEXT_PATH "path GLOB '*/" FILE_STORE_PREFIX "*" FILE_STORE_SUFFIX "'"

/* Returns the query's next path after `path`, which it frees. No statement stays open, because that would be a reader
 * of the first database. */
static char *next_path(sqlite3 *db, const char *query, char *path)
{
    char *next = one_text(db, query, path);

    sqlite3_free(path);
    return next;
}

/* Brings the files on this machine up to date with the store. Returns an exit code. */
static int write_files(const struct request *r, sqlite3 *db, const char *store)
{
    const char *first = sqlite3_db_filename(db, "main");
    bool is_last = one_int(db, "SELECT count(*) = 1 AND max(is_self) FROM temp.dust_members", 0) != 0;
    uint64_t until_ms = clock_ms() + (uint64_t)r->timeout_ms;
    struct err e;

    dust_opener = OPENER_READER; /* or a directory's member would try to import the manifest */

    /* Only the last member waits. Its own `dust run` soon takes the lock, and has all files then. */
    while (last_write_out(first, store, &e) == DUST_AGAIN && is_last && clock_ms() < until_ms) {
        sqlite3_sleep(LOOK_MS);
    }
    dust_opener = OPENER_COMMAND;
    if (e.code == DUST_OK || (e.code == DUST_AGAIN && !is_last)) {
        return EXIT_OK;
    }

    /* The cluster still has the files, so they need not keep this member from leaving. */
    if (!is_last) {
        log_warning("the files of --files may be out of date here: %s", e.text);
        return EXIT_OK;
    }
    return complain(EXIT_FAILED,
        "the last member has not left, because the files of --files may be out of date here: %s. Let your `dust run` "
        "start the program once, and try again. To leave without them, first run `dust drop %s`",
        e.text, store);
}

static void name_blocked_databases(sqlite3 *db)
{
    for (char *path = NULL; (path = next_path(db, NEXT_BLOCKED, path)) != NULL;) {
        char *id = one_text(db, "SELECT id FROM temp.dust_databases WHERE path = ?", path);

        log_warning(
            "%s is blocked, so that file does not have the cluster's data. After the leave, that is in %s-dropped-%s",
            path, sqlite3_db_filename(db, "main"), id != NULL ? id : "ID");
        sqlite3_free(id);
    }
}

/* Only a member that can have added databases has a root. */
static bool is_catching_up(sqlite3 *db)
{
    if (one_int(db, "SELECT count(*) FROM temp.dust_status WHERE name = 'root'", 0) == 0) {
        return false;
    }
    if (one_int(db, "SELECT value FROM temp.dust_status WHERE name = 'caught_up'", 1) == 0) {
        return true;
    }
    return one_int(db, "SELECT count(*) FROM temp.dust_all_databases WHERE state = 'catching up'", 0) != 0;
}

/* Waits a moment until the member knows which databases it has, and which are blocked. The command may have started it
 * just now. */
static void await_databases(const struct request *r, sqlite3 *db)
{
    int limit_ms = r->timeout_ms < CATCH_UP_MS ? r->timeout_ms : CATCH_UP_MS;
    uint64_t until_ms = clock_ms() + (uint64_t)limit_ms;

    while (is_catching_up(db) && clock_ms() < until_ms) {
        sqlite3_sleep(LOOK_MS);
    }
}

int before_leave(const struct request *r, sqlite3 *db)
{
    await_databases(r, db);
    for (char *path = NULL; (path = next_path(db, NEXT_STORE, path)) != NULL;) {
        if (is_file_store(path) && write_files(r, db, path) != EXIT_OK) {
            sqlite3_free(path);
            return EXIT_FAILED;
        }
    }
    name_blocked_databases(db);
    return EXIT_OK;
}
