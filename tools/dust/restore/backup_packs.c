#include "tools/dust/restore/backup_packs.h"

#include <sqlite3.h>

#include "tools/dust/cli/checkpoint_status.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/restore/backup_point.h"
#include "vfs/paths/pack_files.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/clock.h"

#define LOOK_MS 50

/* Opens a pack, or the file that its drop has left. `db` is to be closed after a failure too. Returns SQLite's code. */
static int open_pack(const struct request *r, const char *pack, sqlite3 **db)
{
    char dropped[PATH_MAX];
    int rc;

    if (pack_files_find_dropped(pack, dropped)) {
        return sqlite3_open_v2(dropped, db, SQLITE_OPEN_READONLY | SQLITE_OPEN_NOFOLLOW, "unix");
    }
    rc = sqlite3_open_v2(pack, db, SQLITE_OPEN_READWRITE, "dust");
    if (rc != SQLITE_OK || is_checkpoint_only(*db)) {
        return rc;
    }

    /* This member may have applied more to the index than to the pack. */
    return sqlite3_exec(
        *db, r->stale ? "PRAGMA dust_consistency = stale" : "PRAGMA dust_consistency = linearizable", NULL, NULL, NULL);
}

/* Copies a pack once this member has it up to `last_row`, and tries again until the timeout. A pack that is just being
 * dropped is in neither place for a moment. */
static int copy_pack(const struct request *r, const char *pack, int64_t last_row, const char *dest)
{
    uint64_t until_ms = clock_ms() + (uint64_t)r->timeout_ms;
    struct err e;

    do {
        sqlite3 *db = NULL;

        if (open_pack(r, pack, &db) != SQLITE_OK) {
            err_set(&e, DUST_IO, "%s", sqlite3_errmsg(db));
        } else if (one_int(db, "SELECT max(id) FROM chunk_data", 0) < last_row) {
            err_set(&e, DUST_AGAIN, "this member does not have all of it yet");
        } else if (backup_point_try_copy(db, dest, &e) == DUST_OK) {
            sqlite3_close(db);
            return EXIT_OK;
        }
        sqlite3_close(db);
        sqlite3_sleep(LOOK_MS);
    } while (clock_ms() < until_ms);
    return complain(EXIT_FAILED, "cannot copy %s, which holds stored files: %s. See `dust doctor`", pack, e.text);
}

/* Copies each pack that the copy of a store's index refers to. */
int backup_packs(const struct request *r, const char *index, const char *copy)
{
    static const char sql[] = "SELECT pack, max(data) FROM chunk WHERE pack != 0 GROUP BY pack";
    char pack[PATH_MAX], dest[PATH_MAX];
    sqlite3_stmt *used = NULL;
    sqlite3 *db = NULL;
    int rv = EXIT_OK, rc = sqlite3_open_v2(copy, &db, SQLITE_OPEN_READONLY, "unix");

    if (rc == SQLITE_OK && one_int(db, "SELECT count(*) FROM sqlite_master WHERE name = 'pack'", 1) == 0) {
        sqlite3_close(db);
        return EXIT_OK; /* it has format 1 */
    }

    /* Ask the copy of the index, not the live one, which packs it needs and up to which row. */
    if (rc == SQLITE_OK) {
        rc = sqlite3_prepare_v2(db, sql, -1, &used, NULL);
    }
    while (used != NULL && rv == EXIT_OK && (rc = sqlite3_step(used)) == SQLITE_ROW) {
        int64_t id = sqlite3_column_int64(used, 0);

        rv = copy_pack(
            r, file_pack_path(index, id, pack), sqlite3_column_int64(used, 1), file_pack_path(copy, id, dest));
    }
    if (rv == EXIT_OK && rc != SQLITE_DONE) {
        rv = complain_sql(db, copy);
    }
    sqlite3_finalize(used);
    sqlite3_close(db);
    return rv;
}
