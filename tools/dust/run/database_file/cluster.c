#include "tools/dust/run/database_file/cluster.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "ext/dust.h"
#include "tools/dust/common/any_schema.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/run/database_file/late_arrivals.h"
#include "tools/dust/run/database_file/names.h"
#include "vfs/file/other_members.h"
#include "vfs/util/clock.h"

#define BUSY_MS 10000
#define RETRY_MS 10

int cluster_complain(const char *action, const char *path, const struct err *e)
{
    log_notice("cannot %s %s: %s", action, path, e->text);
    return e->code == DUST_FULL      ? ENOSPC
           : e->code == DUST_REFUSED ? EPERM
           : e->code == DUST_TOOBIG  ? EFBIG
                                     : CLUSTER_UNAVAILABLE;
}

/* Closes the connection, and returns the result for this code of SQLite's. */
static int finish(sqlite3 *db, int rc, const char *action, const char *path)
{
    char why[2 * ERR_TEXT_MAX];

    if (rc != SQLITE_OK) {
        snprintf(why, sizeof why, "%s", sqlite3_errmsg(db));
        strip_extension_prefix(why);
        log_notice("cannot %s %s: %s", action, path, why);
    }
    sqlite3_close(db);
    return rc == SQLITE_OK ? 0 : (rc & 0xff) == SQLITE_FULL ? ENOSPC : CLUSTER_UNAVAILABLE;
}

static int connect_to(const char *path, int flags, sqlite3 **db)
{
    int rc = dust_register();

    *db = NULL;
    if (rc == SQLITE_OK) {
        rc = sqlite3_open_v2(path, db, SQLITE_OPEN_READWRITE | flags, "dust");
    }
    if (rc != SQLITE_OK) {
        return rc;
    }
    sqlite3_file_control(*db, "main", FCNTL_NO_READ_LEASE, NULL);
    schema_ignore_errors(*db);
    return sqlite3_busy_timeout(*db, BUSY_MS);
}

/* The member that has the file, or that would get it. */
static bool find_member(const struct file_rules *rules, const char *path, char out[REAL_PATH_SIZE])
{
    if (!is_member(path) && rules->member != NULL && is_member(rules->member)) {
        first_database(rules->member, out);
        return true;
    }
    return member_responsible_for(path, out);
}

/* The token that changes to this database need, or 0. */
static uint64_t cluster_token(const struct file_rules *rules, const char *path)
{
    char first[REAL_PATH_SIZE];

    return rules->locked_path != NULL && find_member(rules, path, first) && strcmp(first, rules->locked_path) == 0
               ? rules->token
               : 0;
}

int cluster_open(const struct file_rules *rules, const char *path, struct member_file *out)
{
    struct err e;
    sqlite3 *db;
    int rc = connect_to(path, 0, &db), error = 0;

    *out = (struct member_file){.f = NULL};
    if (rc == SQLITE_OK && member_file_open(out, path, &e) != DUST_OK) {
        error = cluster_complain("use", path, &e);
    } else if (rc == SQLITE_OK) {
        member_api->set_token(out->f, cluster_token(rules, path));
    }
    return error | finish(db, rc, "use", path);
}

/* Runs a statement with up to two texts. `number` gets its value, unless it is NULL. */
static int run(sqlite3 *db, const char *sql, const char *a, const char *b, int64_t *number)
{
    sqlite3_stmt *stmt = NULL;
    int rc = sqlite3_prepare_v2(db, sql, -1, &stmt, NULL);

    if (rc == SQLITE_OK && a != NULL) {
        rc = sqlite3_bind_text(stmt, 1, a, -1, SQLITE_STATIC);
    }
    if (rc == SQLITE_OK && b != NULL) {
        rc = sqlite3_bind_text(stmt, 2, b, -1, SQLITE_STATIC);
    }
    if (rc == SQLITE_OK && sqlite3_step(stmt) == SQLITE_ROW && number != NULL) {
        *number = sqlite3_column_int64(stmt, 0);
    }
    return rc == SQLITE_OK ? sqlite3_finalize(stmt) : (sqlite3_finalize(stmt), rc);
}

/* Repeats a read until a majority confirms it, or BUSY_MS have passed. A busy handler would not count the time that
 * each try waits by itself. */
static int await_majority(sqlite3 *db)
{
    uint64_t until_ms = clock_ms() + BUSY_MS;
    int rc;

    sqlite3_busy_timeout(db, 0);
    while ((rc = run(db, "PRAGMA schema_version", NULL, NULL, NULL)) == SQLITE_BUSY && clock_ms() < until_ms) {
        sqlite3_sleep(RETRY_MS);
    }
    return rc;
}

/* Proves with a linearizable read that a majority answers, and then looks for the program's token among the held
 * locks. */
int cluster_confirm(const struct file_rules *rules, const char *path)
{
    uint64_t token = cluster_token(rules, path);
    char first[REAL_PATH_SIZE], text[24];
    int64_t n_held = 1;
    sqlite3 *db;
    int rc, error;

    if (!find_member(rules, path, first)) {
        return 0; /* the file begins a cluster */
    }

    /* After a linearizable read, this member has every earlier commit, so its table of locks is current. */
    rc = connect_to(first, 0, &db);
    if (rc == SQLITE_OK) {
        rc = run(db, "PRAGMA dust_consistency = linearizable", NULL, NULL, NULL);
    }
    if (rc == SQLITE_OK) {
        rc = await_majority(db);
    }
    if (rc == SQLITE_OK && token != 0) {
        snprintf(text, sizeof text, "%llu", (unsigned long long)token);
        rc = run(db, "SELECT count(*) FROM temp.dust_locks WHERE token = CAST(? AS INTEGER)", text, NULL, &n_held);
    }
    error = finish(db, rc, "get a majority of the cluster for", path);
    if (error == 0 && n_held == 0) {
        log_notice(
            "cannot change %s: this program has lost its lock (dust run --lock), and another copy may be running. It "
            "has to exit",
            path);
        return EPERM;
    }
    return error;
}

int cluster_refuse_unknown(const char *path)
{
    log_notice(
        "%s was left as it is, because the cluster got that database while this member was behind, and the program "
        "may have taken it for missing. Start the program again",
        path);
    return EEXIST;
}

/* Does this member know of an added database with content at this path, which another member can send? */
static bool is_listed(const struct file_rules *rules, const char *path)
{
    char first[REAL_PATH_SIZE];
    int64_t count = 0;
    sqlite3 *db = NULL;

    if (find_member(rules, path, first) && connect_to(first, 0, &db) == SQLITE_OK) {
        run(db,
            "SELECT count(*) FROM temp.dust_databases WHERE id != 0 AND head NOTNULL AND path = ? AND "
            "(SELECT count(*) FROM temp.dust_members) > 1",
            path, NULL, &count);
    }
    sqlite3_close(db);
    return count != 0;
}

int cluster_confirm_free(const struct file_rules *rules, const char *path)
{
    int error = cluster_confirm(rules, path);

    return error == 0 && (is_listed(rules, path) || names_is_database(path)) ? cluster_refuse_unknown(path) : error;
}

int cluster_create_again(const char *path)
{
    int64_t n_pages = 0;
    sqlite3 *db;
    int rc = connect_to(path, SQLITE_OPEN_CREATE, &db), error;

    if (rc == SQLITE_OK) {
        rc = run(db, "PRAGMA page_count", NULL, NULL, &n_pages);
    }
    error = finish(db, rc, "create", path);
    return error == 0 && n_pages > 1 ? cluster_refuse_unknown(path) : error;
}

/* Brings a plain file into the cluster, after confirming the majority and the program's lock. */
int cluster_import(const struct file_rules *rules, const char *path)
{
    char first[REAL_PATH_SIZE];
    sqlite3 *db;
    int rc, error = cluster_confirm(rules, path);

    if (error != 0) {
        return error;
    }

    /* Opening the plain file through dust imports it. */
    rc = connect_to(path, find_member(rules, path, first) ? 0 : SQLITE_OPEN_CREATE, &db);
    error = finish(db, rc, "import", path);
    if (error == 0) {
        late_arrivals_note_use(rules->member, rules->run, path);
    }

    /* If the import has failed and the cluster lists a database at this path, that one was in the way. */
    return error != 0 && !names_is_member(path) && is_listed(rules, path) ? EEXIST : error;
}

/* Calls one of the member's functions on the connection of its first database, with the program's token. */
static int call(const struct file_rules *rules, const char *first, const char *sql, const char *action,
    const char *path, const char *other, int64_t *result)
{
    char name[REAL_PATH_SIZE], other_name[REAL_PATH_SIZE];
    sqlite3_file *file = NULL;
    struct member_file m;
    sqlite3 *db;
    int rc, error;

    if (!name_in_member(first, path, name) || (other != NULL && !name_in_member(first, other, other_name))) {
        log_notice("cannot %s %s: the path is not below the directory of the member %s", action, path, first);
        return EXDEV;
    }
    error = cluster_open(rules, first, &m); /* for member_api */
    if (error != 0) {
        return error;
    }
    rc = connect_to(first, 0, &db);
    if (rc == SQLITE_OK) {
        rc = sqlite3_file_control(db, "main", SQLITE_FCNTL_FILE_POINTER, (void *)&file);
    }

    /* With the token, the cluster refuses the change if the program has lost its lock. */
    if (rc == SQLITE_OK && member_api->file_of(file) != NULL) {
        member_api->set_token(member_api->file_of(file), cluster_token(rules, first));
    }
    if (rc == SQLITE_OK) {
        rc = run(db, sql, name, other != NULL ? other_name : NULL, result);
    }
    member_file_close(&m);
    return finish(db, rc, action, path);
}

int cluster_drop(const struct file_rules *rules, const char *path, int64_t *id)
{
    char first[REAL_PATH_SIZE];

    return call(rules, first_database(path, first), "SELECT dust_drop(?)", "delete", path, NULL, id);
}

int cluster_rename(const struct file_rules *rules, const char *first, const char *from, const char *to)
{
    return call(rules, first, "SELECT dust_rename(?, ?)", "rename", from, to, NULL);
}
