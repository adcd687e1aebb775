/* dust refetch: fetch a member's lost or replaced database from the other members.
 *
 * For the first database, the library does the work when that is opened with refetch=1. It fetches an added database
 * whenever its path is free, so only a file that is in the way has to be set aside here.
 *
 * Invariant: that file is renamed only when the member has the cluster's database as a stand-in. Until then it may be the
 * last copy. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "ext/util/folder.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/progress.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/text.h"
#include "tools/dust/member/subcommands.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/database_parts.h"
#include "vfs/paths/path_kind.h"
#include "vfs/paths/patterns.h"
#include "vfs/util/clock.h"
#include "vfs/util/file_tests.h"

#define LOOK_MS 50

/* Renames the database and its companions to PATH-replaced. It overwrites nothing. Returns an exit code. */
static int set_aside(const char *path)
{
    char from[REAL_PATH_SIZE + 32], to[REAL_PATH_SIZE + 32];
    struct err e;

    snprintf(from, sizeof from, "%s", path);
    snprintf(to, sizeof to, "%s-replaced", path);
    if (!database_parts_move(from, to, sizeof from, PARTS_TO_FREE_NAMES)) {
        if (errno == EEXIST) {
            return complain(EXIT_FAILED, "%s already exists and will not be overwritten. Move it away first", to);
        }
        return complain(EXIT_FAILED, "cannot rename %s to %s: %s", from, to, strerror(errno));
    }
    print_line("Renamed %s to %s-replaced.", path, path);
    return folder_flush_parent(path, &e) == DUST_OK ? EXIT_OK : complain(EXIT_FAILED, "%s", e.text);
}

static bool has_state(sqlite3 *member, const char *name, const char *wanted)
{
    char *state = one_text(member, "SELECT state FROM temp.dust_all_databases WHERE name = ?", name);
    bool is_so = state != NULL && (wanted == NULL || strcmp(state, wanted) == 0);

    sqlite3_free(state);
    return is_so;
}

/* Waits until the member has fetched the cluster's database as a stand-in (raft/databases/placement.h). Returns false
 * if nothing arrives for the length of the timeout. */
static bool await_stand_in(const struct request *r, sqlite3 *member, const char *first, const char *name)
{
    char file[REAL_PATH_SIZE + 64], journal[sizeof file + 32], incoming[sizeof file + 32];
    char *id = one_text(member, "SELECT id FROM temp.dust_all_databases WHERE name = ?", name);
    uint64_t progress_ms = clock_ms();
    off_t most = 0;

    snprintf(file, sizeof file, "%s" DATA_SUFFIX "/" DATA_OTHERS "/%s", first, id != NULL ? id : "0");
    snprintf(journal, sizeof journal, "%s-journal", file);
    snprintf(incoming, sizeof incoming, "%s" DATA_SUFFIX "/" DATA_INCOMING, file);
    sqlite3_free(id);

    /* The stand-in is empty until all its pages have come, and has a journal while they are written. */
    while (file_bytes(file) == 0 || file_bytes(journal) != 0) {
        off_t arrived = file_bytes(file) + file_bytes(incoming);

        if (arrived > most) {
            most = arrived;
            progress_ms = clock_ms();
        } else if (clock_ms() - progress_ms > (uint64_t)r->timeout_ms) {
            return false;
        }
        sqlite3_sleep(LOOK_MS);
    }
    return true;
}

static int refuse_failed(sqlite3 *member, const char *name, const char *path)
{
    char *cause = one_text(member, "SELECT error FROM temp.dust_all_databases WHERE name = ?", name);

    complain(EXIT_FAILED,
        "%s has failed: %s. Its file stays, because it may be the last copy. Remove the cause; or, if another member "
        "can read the database, move the file away and try again",
        path, cause != NULL ? cause : "the cause is unknown");
    sqlite3_free(cause);
    return EXIT_FAILED;
}

/* Sets aside the file that blocks an added database, once the cluster's copy has arrived. Returns an exit code. */
static int make_room(const struct request *r, sqlite3 *member, const char *first, const char *path)
{
    char name[REAL_PATH_SIZE], wal[REAL_PATH_SIZE + 8];
    sqlite3 *db = NULL;

    snprintf(wal, sizeof wal, "%s-wal", path);

    if (!name_in_member(first, path, name) || !has_state(member, name, NULL)) {
        return complain(
            EXIT_NO_MEMBER, "the cluster has no database at %s. `dust databases %s` lists them", path, first);
    }
    if (one_int(member, "SELECT count(*) FROM temp.dust_members", 0) < 2) {
        connect_only_to_read(); /* a cluster of one would start over with what is there */
    }
    open_in_member(first, path, &db); /* the member looks at the file only when it wakes the database */
    sqlite3_close(db);
    if (has_state(member, name, "failed")) {
        return refuse_failed(member, name, path);
    }
    if (!has_state(member, name, "blocked") || (access(path, F_OK) != 0 && access(wal, F_OK) != 0)) {
        return EXIT_OK;
    }

    /* Until the cluster's copy is here, the file may be the last one. */
    if (!await_stand_in(r, member, first, name)) {
        return complain(EXIT_FAILED,
            "no other member has sent %s, so the file stays as it is. Run `dust doctor` on each member, and try again",
            path);
    }
    snprintf(name, sizeof name, "%s-replaced", patterns_file_name(path));
    path_record_copy(first, name);
    return set_aside(path);
}

/* Runs `dust refetch`: has the member fetch a database from the others, by opening it. */
int run_refetch(struct request *r)
{
    static char first[REAL_PATH_SIZE];
    char named[REAL_PATH_SIZE], real[REAL_PATH_SIZE];
    const char *path = r->args[0], *file = real_path(database_named(path, named), real);
    sqlite3 *member = NULL, *db = NULL;
    struct progress *progress;
    int rv = EXIT_OK;

    /* An added database is fetched as soon as its path is free. Only the first one needs refetch=1. */
    if (!names_directory(path) && member_responsible_for(file, first) && strcmp(first, file) != 0) {
        rv = connect_member(r, first, &member);
        if (rv == EXIT_OK) {
            rv = make_room(r, member, first, file);
        }
        r->member = first;
    }
    if (rv == EXIT_OK) {
        r->refetch = r->member == NULL;
        progress = progress_begin("fetching", file, 0);
        rv = connect_member(r, path, &db);
        progress_end(progress);
    }
    if (rv == EXIT_OK) {
        rv = print_answer(db, "SELECT printf('%s has the data of its cluster, as member %d.', ?, dust_id())", path);
    }
    sqlite3_close(db);
    sqlite3_close(member);
    return rv;
}
