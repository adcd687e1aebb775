#include "tools/dust/host/archive_history.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "raft/util/smallfile.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/local_files.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/doctor/findings/protection.h"
#include "tools/dust/restore/saved_files.h"
#include "tools/dust/run/database_file/flush_request.h"
#include "tools/dust/run/database_file/names.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/sync_names.h"

#define CLOCKS_APART_S 2 /* the member that lets history expire may be another */
#define BUSY_MS 2000

struct report {
    const char *url;
    struct history_span span;
    bool is_recorded;
};

bool archive_history_is_wanted(const char *member)
{
    char first[REAL_PATH_SIZE];

    /* At the first start, the first snapshot may come before the files. */
    return getenv(COVERED_VARIABLE) != NULL || flush_request_is_expected(first_database(member, first));
}

static int record_in(const char *path, void *report)
{
    struct report *r = report;
    sqlite3 *store = NULL;

    if (names_is_member(path) && open_to_hold(path, false, &store) == SQLITE_OK) {
        sqlite3_busy_timeout(store, BUSY_MS);
        sqlite3_exec(store, STALE "; PRAGMA dust_statements = off", NULL, NULL, NULL);
        r->is_recorded = protection_expect_archive(store) && protection_note_history(store, r->url, r->span);
    }
    sqlite3_close(store);
    return r->is_recorded;
}

bool archive_history_note(const char *member, const char *url, uint64_t since_us, uint64_t keep_ms)
{
    struct report r = {
        .url = url, .span = {.since_s = (int64_t)(since_us / 1000000), .keep_s = (int64_t)(keep_ms / 1000)}};
    int64_t expired_s = time(NULL) - r.span.keep_s + CLOCKS_APART_S;
    char first[REAL_PATH_SIZE], home[PATH_SIZE], name[64], before[32] = "", now[32];
    size_t n;

    first_database(member, first);
    snprintf(name, sizeof name, SYNC_FILE_PREFIX "history-%016" PRIx64, names_hash(url));
    snprintf(now, sizeof now, "%" PRId64, r.span.since_s);
    (void)smallfile_read(DATA_FILE(first, name), before, sizeof before - 1, &n, NULL);
    r.span.expected_s = strtoll(before[0] != '\0' ? before : now, NULL, 10);
    if (r.span.expected_s < expired_s) {
        r.span.expected_s = expired_s;
    }
    saved_files_visit_stores(names_directory_of(first, home), 1, record_in, &r);
    if (strcmp(before, now) != 0 && (r.is_recorded || before[0] == '\0')) {
        (void)smallfile_save(DATA_DIR(first), name, now, strlen(now), NULL);
    }
    return r.is_recorded;
}
