#include "ext/conn/probes.h"

#include <sqlite3ext.h>
#include <stdatomic.h>

#include "vfs/file/interrupt.h"

/* A write whose first run fails. The trace hook starts a second one at the end of that (answers.h), which succeeds. */
struct two_runs {
    const sqlite3_api_routines *api;
    unsigned n_commits;
    bool has_run_again;
};

/* Unlike other failures, a refused commit puts nothing into the program's error log. */
static int refuse_first_commit(void *two_runs)
{
    struct two_runs *runs = two_runs;

    return runs->n_commits++ == 0;
}

static int run_again(unsigned event, void *two_runs, void *stmt, void *time)
{
    struct two_runs *runs = two_runs;

    (void)event;
    (void)time;
    if (!runs->has_run_again) {
        runs->has_run_again = true;
        runs->api->reset(stmt);
        runs->api->step(stmt);
    }
    return 0;
}

/* Does the program's step return the code of the second run? */
static bool can_replace_results(const sqlite3_api_routines *api, sqlite3 *db)
{
    struct two_runs runs = {.api = api};
    sqlite3_stmt *stmt = NULL;
    int rc;

    if (api->trace_v2 == NULL || api->exec(db, "CREATE TABLE t(x)", NULL, NULL, NULL) != SQLITE_OK ||
        api->prepare_v2(db, "INSERT INTO t VALUES(1)", -1, &stmt, NULL) != SQLITE_OK) {
        return false;
    }
    api->commit_hook(db, refuse_first_commit, &runs);
    api->trace_v2(db, SQLITE_TRACE_PROFILE, run_again, &runs);
    rc = api->step(stmt);
    api->trace_v2(db, 0, NULL, NULL);
    api->commit_hook(db, NULL, NULL);
    api->finalize(stmt);
    return runs.n_commits == 2 && rc == SQLITE_OK;
}

static int count_row(unsigned event, void *count, void *stmt, void *unused)
{
    (void)event;
    (void)stmt;
    (void)unused;
    ++*(unsigned *)count;
    return 0;
}

/* Is the trace hook told of a row when a BLOB is opened? */
static bool reports_blobs(const sqlite3_api_routines *api, sqlite3 *db)
{
    sqlite3_blob *blob = NULL;
    unsigned n_rows = 0;

    if (api->trace_v2 == NULL || api->blob_open == NULL ||
        api->exec(db, "CREATE TABLE b AS SELECT x'00' AS x", NULL, NULL, NULL) != SQLITE_OK) {
        return false;
    }
    api->trace_v2(db, SQLITE_TRACE_ROW, count_row, &n_rows);
    api->blob_open(db, "main", "b", "x", 1, 0, &blob);
    api->trace_v2(db, 0, NULL, NULL);
    api->blob_close(blob);
    return n_rows == 1;
}

void probes_run(struct sqlite_lib *lib)
{
    static atomic_flag is_running = ATOMIC_FLAG_INIT;
    const int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_PRIVATECACHE;
    sqlite3 *db = NULL;

    if (lib->is_probed || atomic_flag_test_and_set(&is_running)) {
        return;
    }
    if (lib->api->open_v2(":memory:", &db, flags, NULL) == SQLITE_OK) {
        lib->can_replace_results = can_replace_results(lib->api, db);
        lib->reports_blobs = reports_blobs(lib->api, db);
        interrupt_learn(lib, db);
        lib->is_probed = true;
    }
    lib->api->close(db);
    atomic_flag_clear(&is_running);
}
