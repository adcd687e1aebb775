#include "tools/dust/archive/upload/source.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "tools/dust/common/any_schema.h"
#include "tools/dust/common/statement.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/wall_clock.h"

#define PIN_ATTEMPTS 50 /* a checkpoint can make the member forget a version before it is asked about it */

static int failed(sqlite3 **db, struct err *e)
{
    err_set(e, DUST_IO, "cannot read the member's database: %s", sqlite3_errmsg(*db));
    sqlite3_close(*db);
    *db = NULL;
    return DUST_IO;
}

static int open_path(const char *path, sqlite3 **db, struct err *e)
{
    static const char settings[] = "PRAGMA dust_consistency = stale; PRAGMA dust_transactions = deferred";

    if (sqlite3_open_v2(path, db, SQLITE_OPEN_READWRITE, "dust") != SQLITE_OK ||
        schema_ignore_errors(*db) != SQLITE_OK || sqlite3_exec(*db, settings, NULL, NULL, NULL) != SQLITE_OK) {
        return failed(db, e);
    }
    return DUST_OK;
}

int source_open(const struct archiver_options *o, sqlite3 **db, struct err *e)
{
    return open_path(o->path, db, e);
}

bool source_is_blank(sqlite3 *db, const struct node_version *head)
{
    return !head->is_shared && vid_equal(&head->id, &head->cluster) && one_int(db, "PRAGMA page_count", 2) <= 1;
}

/* Opens a database, and begins a read transaction whose version the member can describe. */
static int pin(const struct archiver_options *o, const char *path, sqlite3 **db, struct pinned *pinned, struct err *e)
{
    int rv = open_path(path, db, e);

    if (rv != DUST_OK) {
        return rv;
    }
    rv = DUST_AGAIN;
    for (unsigned i = 0; i < PIN_ATTEMPTS && rv == DUST_AGAIN; i++) {
        /* BEGIN alone takes no read snapshot, so the pragma reads the database. */
        if (sqlite3_exec(*db, i == 0 ? "BEGIN" : "ROLLBACK; BEGIN", NULL, NULL, NULL) != SQLITE_OK ||
            sqlite3_exec(*db, "PRAGMA user_version", NULL, NULL, NULL) != SQLITE_OK) {
            return failed(db, e);
        }
        rv = o->api->describe_snapshot(*db, pinned, e);
    }
    if (rv != DUST_OK) {
        sqlite3_close(*db);
        *db = NULL;
    }
    return rv;
}

/* Opens a read snapshot of the member's first database, and gives its version. */
int source_open_pinned(const struct archiver_options *o, sqlite3 **db, struct pinned *pinned, struct err *e)
{
    int rv = pin(o, o->path, db, pinned, e);

    /* Several databases are copied one by one later, so only the place in the shared log is kept. */
    if (rv == DUST_OK && pinned->version.is_shared) {
        *pinned = (struct pinned){.n_pages = 0};
        rv = o->api->shared_start(*db, &pinned->version, e);
        if (rv == DUST_AGAIN) {
            rv = err_set(e, rv, "the member has not caught up with its log yet");
        }
        pinned->version.time_us = wall_clock_us();
        sqlite3_close(*db);
        *db = NULL;
    }
    return rv;
}

/* ---- several databases ---- */

void source_list_free(struct source_list *list)
{
    free(list->at);
    *list = (struct source_list){.at = NULL};
}

static int cannot_list(sqlite3 *member, struct err *e)
{
    return err_set(e, DUST_IO, "cannot list the member's databases: %s", sqlite3_errmsg(member));
}

/* Fills in the first database. That one is not in dust_databases if it only stands for a directory. */
static int list_first(const struct archiver_options *o, sqlite3 *member, struct source_list *out, struct err *e)
{
    struct source_database *first = &out->at[0];
    const char *name = out->root.first;
    struct node_version head;
    int rv = o->api->database_head(member, &head, e);

    if (rv == DUST_OK) {
        rv = o->api->load_root(o->path, &out->root, e);
    }
    if (rv == DUST_OK) {
        rv = database_name_check_path(name, strlen(name), e);
    }
    if (rv == DUST_OK) {
        *first = (struct source_database){.index = head.index, .head = head.id};
        memcpy(first->name, name, strlen(name) + 1);
    }
    return rv;
}

static bool read_row(sqlite3_stmt *stmt, struct source_database *out)
{
    const char *name = (const char *)sqlite3_column_text(stmt, 1), *head = (const char *)sqlite3_column_text(stmt, 3);

    *out = (struct source_database){.id = (uint64_t)sqlite3_column_int64(stmt, 0),
        .index = (uint64_t)sqlite3_column_int64(stmt, 2),
        .is_unreadable = sqlite3_column_int(stmt, 4) != 0};
    snprintf(out->name, sizeof out->name, "%s", name != NULL ? name : "");
    return name != NULL && (head != NULL ? vid_parse(&out->head, head) : sqlite3_column_type(stmt, 3) == SQLITE_NULL);
}

/* Lists the member's databases with their versions: the first one, and then the added ones by id. */
int source_list_load(const struct archiver_options *o, sqlite3 *member, struct source_list *out, struct err *e)
{
    static const char sql[] =
        "SELECT id, name, idx, head, state IN ('blocked', 'paused', 'failed') FROM temp.dust_all_databases "
        "WHERE id != 0 ORDER BY id";
    sqlite3_stmt *stmt = NULL;
    struct node_version end;
    int rc, rv;

    out->at = calloc(DATABASES_MAX + 1, sizeof *out->at);
    if (out->at == NULL) {
        return out_of_memory(e);
    }

    /* The first database is left for last, so that a rename has little time to get between the names and an index. */
    out->n = 1;
    rc = sqlite3_prepare_v2(member, sql, -1, &stmt, NULL);
    while (rc == SQLITE_OK && (rc = sqlite3_step(stmt)) == SQLITE_ROW) {
        rc = out->n <= DATABASES_MAX && read_row(stmt, &out->at[out->n++]) ? SQLITE_OK : SQLITE_ERROR;
    }
    rv = rc == SQLITE_DONE ? DUST_OK : cannot_list(member, e);
    sqlite3_finalize(stmt);
    if (rv == DUST_OK) {
        rv = o->api->head(member, &end, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    out->log_end = end.index;
    return list_first(o, member, out, e);
}

/* Asks the member for a database's present name. Leaves `name` as it is if the member does not say. */
static void look_up_name(sqlite3 *member, uint64_t id, char name[DATABASE_NAME_MAX + 1])
{
    sqlite3_stmt *stmt = NULL;

    if (sqlite3_prepare_v2(member, "SELECT name FROM temp.dust_all_databases WHERE id = ?", -1, &stmt, NULL) ==
            SQLITE_OK &&
        sqlite3_bind_int64(stmt, 1, (sqlite3_int64)id) == SQLITE_OK && sqlite3_step(stmt) == SQLITE_ROW &&
        sqlite3_column_text(stmt, 0) != NULL) {
        snprintf(name, DATABASE_NAME_MAX + 1, "%s", (const char *)sqlite3_column_text(stmt, 0));
    }
    sqlite3_finalize(stmt);
}

/* Opens a read snapshot of a listed database by its name, and checks that it is that database, at the listed version or
 * later. */
static int open_by_name(const struct archiver_options *o, const struct source_list *list,
    const struct source_database *wanted, sqlite3 **db, struct pinned *pinned, struct err *e)
{
    const struct node_version *v = &pinned->version;
    char path[PATH_MAX + sizeof wanted->name];
    int rv;

    snprintf(path, sizeof path, "%s/%s", list->root.dir, wanted->name);

    /* A file without a label is not opened, because that could add it to the member. */
    if (wanted->id != 0 && access(DATA_FILE(path, DATA_LABEL), F_OK) != 0) {
        return err_set(e, DUST_AGAIN, "this member does not have the file yet");
    }
    rv = pin(o, wanted->id != 0 ? path : o->path, db, pinned, e);
    if (rv == DUST_OK &&
        (v->database != wanted->id || (v->index < wanted->index && !vid_equal(&v->id, &wanted->head)))) {
        sqlite3_close(*db);
        return err_set(e, DUST_AGAIN, "this member's file is not up to date yet");
    }
    return rv;
}

/* The name is looked up only after a failure, because that takes a pass over all databases. */
int source_open_listed(const struct archiver_options *o, sqlite3 *member, const struct source_list *list,
    const struct source_database *wanted, sqlite3 **db, struct pinned *pinned, struct err *e)
{
    struct source_database now = *wanted;
    int rv = open_by_name(o, list, wanted, db, pinned, e);

    if (rv == DUST_OK || wanted->id == 0) {
        return rv;
    }
    look_up_name(member, wanted->id, now.name);
    return strcmp(now.name, wanted->name) != 0 ? open_by_name(o, list, &now, db, pinned, e) : rv;
}

/* Runs a query about one database, and returns SQLITE_ROW, SQLITE_DONE or an error. */
static int step_for_id(sqlite3 *member, const char *sql, uint64_t id)
{
    sqlite3_stmt *stmt = NULL;
    int rc = sqlite3_prepare_v2(member, sql, -1, &stmt, NULL);

    if (rc == SQLITE_OK) {
        sqlite3_bind_int64(stmt, 1, (sqlite3_int64)id);
        rc = sqlite3_step(stmt);
    }
    sqlite3_finalize(stmt);
    return rc;
}

bool source_is_dropped(sqlite3 *member, uint64_t id)
{
    return id != 0 && step_for_id(member, "SELECT 1 FROM temp.dust_all_databases WHERE id = ?", id) == SQLITE_DONE;
}

bool source_is_readable(sqlite3 *member, uint64_t id)
{
    static const char sql[] =
        "SELECT 1 FROM temp.dust_all_databases WHERE id = ? AND state NOT IN ('blocked', 'paused', 'failed')";

    return id != 0 && step_for_id(member, sql, id) == SQLITE_ROW;
}

bool source_has_leader(const struct archiver_options *o)
{
    sqlite3 *db;
    bool yes = source_open(o, &db, NULL) == DUST_OK && one_int(db, "SELECT dust_leader() NOTNULL", 0) != 0;

    sqlite3_close(db);
    return yes;
}
