/* dust files. It changes a row of the store, on which each `dust run --files` then acts (tools/dust/run/files/README.md). */
#include <string.h>

#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/sync_status.h"
#include "tools/dust/common/text.h"
#include "tools/dust/member/subcommands.h"
#include "tools/dust/run/files/skipped.h"
#include "vfs/paths/sync_names.h"

struct action {
    const char *name, *sql, *done, *needless;
};

static const struct action actions[] = {
    {"use",
        "UPDATE member SET is_chosen = (id = dust_id()) WHERE EXISTS(SELECT 1 FROM member m, state s WHERE m.id = "
        "dust_id() "
        "AND (m.names != s.names OR m.exclusions != s.exclusions OR (m.names != '' AND NOT EXISTS(SELECT 1 FROM "
        "seeded)))) OR dust_id() NOT IN " DEFERRING_MEMBERS " AND EXISTS" DEFERRING_MEMBERS,
        "This member may now take the lock with its own files and flags. The others set aside what differs.",
        "there is nothing to choose: this member's `dust run` has the flags that are in force, or has not read its "
        "files yet. To change a file, do so on the machine that runs the program"},
    {"forget",
        "DELETE FROM unstored WHERE token != (SELECT token FROM state);" SKIPPED_STORE_TABLE
        "DELETE FROM skipped WHERE token NOT IN (0, (SELECT token FROM state))",
        "The files that were never stored are no longer reported.", "no file is reported as never stored"},
};

/* Runs the action's SQL on one store, and sets *has_acted if that changes a row. Returns an exit code. */
static int act_on_store(const struct request *r, const struct action *action, const char *path, bool *has_acted)
{
    sqlite3 *db;
    int rv = open_to_read(r, path, false, &db), n_changes;

    if (rv != EXIT_OK) {
        return rv;
    }
    n_changes = sqlite3_total_changes(db);
    if (sqlite3_exec(db, action->sql, NULL, NULL, NULL) != SQLITE_OK) {
        rv = complain_sql(db, NULL);
    }
    *has_acted = *has_acted || sqlite3_total_changes(db) != n_changes;
    sqlite3_close(db);
    return rv;
}

/* Carries out the action on each of the member's stores, and fails if it has changed none. Returns an exit code. */
static int act(const struct request *r, const struct action *action, const char *member)
{
    bool has_store = false, has_acted = false;
    sqlite3_stmt *paths = NULL;
    sqlite3 *db;
    int rv = connect_member(r, member, &db);

    if (rv != EXIT_OK) {
        return rv;
    }
    if (sqlite3_prepare_v2(db, "SELECT path FROM temp.dust_databases WHERE path NOTNULL", -1, &paths, NULL) !=
        SQLITE_OK) {
        rv = complain_sql(db, NULL);
    }
    while (rv == EXIT_OK && sqlite3_step(paths) == SQLITE_ROW) {
        const char *path = (const char *)sqlite3_column_text(paths, 0);

        if (path != NULL && is_file_store(path)) {
            has_store = true;
            rv = act_on_store(r, action, path, &has_acted);
        }
    }
    sqlite3_finalize(paths);
    sqlite3_close(db);
    if (rv != EXIT_OK) {
        return rv;
    }
    if (!has_acted) {
        return complain(
            EXIT_FAILED, "%s", has_store ? action->needless : "this cluster has no files. Add --files to `dust run`");
    }
    print_line("%s", action->done);
    return EXIT_OK;
}

int run_files(struct request *r)
{
    for (size_t i = 0; i < sizeof actions / sizeof actions[0]; i++) {
        if (strcmp(r->args[0], actions[i].name) == 0) {
            return act(r, &actions[i], r->args[1]);
        }
    }
    return complain(EXIT_USAGE, "`dust files` has no action '%s'. Run `dust files --help`", r->args[0]);
}
