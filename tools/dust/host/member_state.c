#include "tools/dust/host/member_state.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "ext/util/leaving.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/cli/ready.h"
#include "tools/dust/host/host_log.h"
#include "vfs/paths/data_dir.h"
#include "vfs/store/lock_info.h"
#include "vfs/util/clock.h"
#include "vfs/util/file_tests.h"

#define CUT_OFF_WARNING_MS 5000U

enum { ID, ADDRESS, ROLE, STATE, IS_SELF, IS_LEADER, MEMBERS_COLUMNS = 9 /* of the call "dust_members" */ };

/* ---- looking ---- */

static const char *text_of(const struct cell *c)
{
    return c->type == CELL_TEXT ? c->text : "";
}

/* Reads one of dust's tables through a connection, into rows like those of ready_fetch(). */
static bool select_table(sqlite3 *db, const char *table, struct rows *out)
{
    char sql[64];
    sqlite3_stmt *stmt = NULL;

    snprintf(sql, sizeof sql, "SELECT * FROM temp.%s", table);
    if (sqlite3_prepare_v2(db, sql, -1, &stmt, NULL) != SQLITE_OK) {
        return false;
    }
    while (sqlite3_step(stmt) == SQLITE_ROW) {
        struct cell *row = row_new(out);

        for (int i = 0; i < (int)out->columns; i++) {
            if (sqlite3_column_type(stmt, i) == SQLITE_TEXT) {
                cell_text(out, &row[i], (const char *)sqlite3_column_text(stmt, i));
            } else {
                cell_int(&row[i], (uint64_t)sqlite3_column_int64(stmt, i));
            }
        }
    }
    return sqlite3_finalize(stmt) == SQLITE_OK;
}

static bool read_table(const char *first, sqlite3 *db, const char *table, struct rows *out)
{
    return (db != NULL ? select_table(db, table, out) : ready_fetch(first, table, out)) && !out->nomem;
}

static void note_contact(struct member_state *s, bool is_cut_off)
{
    if (!is_cut_off || s->cut_off_ms == 0) {
        s->cut_off_ms = is_cut_off ? clock_ms() : 0;
    }
    s->stays_cut_off = is_cut_off && clock_ms() - s->cut_off_ms >= CUT_OFF_WARNING_MS;
}

static bool read_status(struct member_state *s, const char *first, sqlite3 *db)
{
    struct rows rows = {.columns = 2};
    bool is_read = read_table(first, db, "dust_status", &rows);

    if (is_read) {
        s->host_pid = cell_get_int(status_value(&rows, "host_pid"));
        s->is_caught_up = cell_get_int(status_value(&rows, "caught_up")) != 0;
        note_contact(s, status_value(&rows, "cut_off")->type == CELL_TEXT);
        s->was_removed = cell_get_int(status_value(&rows, "removed")) != 0;
        snprintf(s->role, sizeof s->role, "%s", text_of(status_value(&rows, "role")));
        snprintf(s->failure, sizeof s->failure, "%s", text_of(status_value(&rows, "failure")));
    }
    rows_free(&rows);
    return is_read;
}

/* Adds one row of dust_members to the state's list, and notes whether it is the leader, this member or another
 * voter. */
static void note_member(struct member_state *s, const struct cell *row)
{
    const char *address = text_of(&row[ADDRESS]);
    long long id = cell_get_int(&row[ID]);
    size_t n = strlen(s->members);

    snprintf(s->members + n, sizeof s->members - n, "%s%lld (%s) %s %s", n != 0 ? ", " : "", id, address,
        text_of(&row[ROLE]), text_of(&row[STATE]));
    if (cell_get_int(&row[IS_LEADER]) != 0) {
        snprintf(s->leader, sizeof s->leader, "member %lld (%s)", id, address);
    }
    if (cell_get_int(&row[IS_SELF]) != 0) {
        snprintf(s->self, sizeof s->self, "member %lld, at %s", id, address);
    } else if (strcmp(text_of(&row[ROLE]), "voter") == 0) {
        s->has_other_voters = true;
    }
}

static void read_members(struct member_state *s, const char *first, sqlite3 *db)
{
    struct rows rows = {.columns = MEMBERS_COLUMNS};

    if (read_table(first, db, "dust_members", &rows)) {
        s->leader[0] = s->members[0] = '\0';
        s->has_other_voters = false;
        for (size_t i = 0; i < rows.n; i++) {
            note_member(s, &rows.cells[i * MEMBERS_COLUMNS]);
        }
    }
    rows_free(&rows);
}

void member_state_init(struct member_state *s, const char *first)
{
    *s = (struct member_state){.data_directory = file_inode(DATA_DIR(first))};
}

/* Updates the role, and returns whether the database is still a member. The function answers even when the tables
 * cannot be read. SQLITE_ERROR has no other cause than a database that is no member. */
static bool read_role(struct member_state *s, sqlite3 *db)
{
    char *role = one_text(db, "SELECT dust_role()", NULL);

    snprintf(s->role, sizeof s->role, "%s", role != NULL ? role : "");
    sqlite3_free(role);
    return sqlite3_exec(db, "SELECT dust_role()", NULL, NULL, NULL) != SQLITE_ERROR;
}

/* Reads the member's present state, and works out whether it is leaving its cluster or has left. */
void member_state_look(struct member_state *s, const char *first, sqlite3 *db)
{
    const char *dir = DATA_DIR(first);
    char ignored[HOST_LOG_ERROR_SIZE];
    bool has_status, is_stopped;

    /* These reads fail while the member is stopped or leaving, which is not worth a line in the log at each look. */
    host_log_divert(ignored);
    has_status = read_status(s, first, db);
    read_members(s, first, db);

    /* Without a connection, a leave shows only in that the data directory is gone or is another one. */
    s->has_left = db != NULL ? !read_role(s, db) : s->data_directory == 0 || file_inode(dir) != s->data_directory;
    host_log_divert(NULL);
    is_stopped = strcmp(s->role, "stopped") == 0;
    s->is_leaving = (is_stopped || strcmp(s->role, "failed") == 0) && leaving_is_under_way(dir);
    s->is_half_left = is_stopped && !s->is_leaving && !has_status && db != NULL;
    host_log_set_removed(s->was_removed);
    host_log_set_departed(s->is_half_left);
}

bool member_state_is_ready(const struct member_state *s)
{
    return s->is_caught_up && s->leader[0] != '\0';
}

bool member_state_has_failed(const struct member_state *s)
{
    return strcmp(s->role, "failed") == 0 && !s->is_leaving;
}

/* ---- logging ---- */

static void log_host_process(int64_t pid)
{
    if (pid == getpid()) {
        host_log("this process hosts the member");
    } else if (pid != 0) {
        host_log("process %lld hosts the member; this process takes over if that one exits", (long long)pid);
    }
}

/* Logs the changes of the role, the leader and the list of members, and a lasting loss of contact. */
static void log_cluster_changes(const struct member_state *was, const struct member_state *now)
{
    bool has_leader = now->leader[0] != '\0';
    bool knows_members = now->members[0] != '\0';

    if (strcmp(now->role, was->role) != 0) {
        host_log("role: %s", now->role);
    }
    if (strcmp(now->leader, was->leader) != 0) {
        host_log("leader: %s", has_leader ? now->leader : "none");
    }
    if (now->stays_cut_off && !was->stays_cut_off) {
        host_log("warning: " CUT_OFF_TEXT);
    }
    if (strcmp(now->members, was->members) != 0 && knows_members) {
        host_log("members: %s", now->members);
    }
}

/* Logs what differs between two looks at the member. */
void member_state_log_changes(const struct member_state *was, const struct member_state *now, const char *name)
{
    bool has_learned_identity = now->self[0] != '\0' && was->self[0] == '\0';

    if (has_learned_identity) {
        host_log("%s: %s", name, now->self);
    }
    if (now->is_leaving && !was->is_leaving) {
        host_log("the member is leaving its cluster");
    }

    /* The other changes only follow from the leave. */
    if (now->is_leaving) {
        return;
    }
    if (now->is_half_left && !was->is_half_left) {
        host_log("warning: the member is out of its cluster, but its file is not plain yet. Run `dust leave` again");
    }
    if (now->host_pid != was->host_pid) {
        log_host_process(now->host_pid);
    }
    log_cluster_changes(was, now);
}

bool member_state_address_of(const char *first, uint64_t id, char *out, size_t size)
{
    struct rows rows = {.columns = MEMBERS_COLUMNS};
    bool is_fetched = ready_fetch(first, "dust_members", &rows), is_found = false;

    for (size_t i = 0; is_fetched && i < rows.n; i++) {
        const struct cell *row = &rows.cells[i * MEMBERS_COLUMNS];

        if ((uint64_t)cell_get_int(&row[ID]) == id && row[ADDRESS].type == CELL_TEXT) {
            snprintf(out, size, "%s", row[ADDRESS].text);
            is_found = true;
        }
    }
    rows_free(&rows);
    return is_found;
}

const char *member_state_absent_voters(const char *first, char out[ABSENT_VOTERS_SIZE])
{
    struct rows rows = {.columns = MEMBERS_COLUMNS};
    bool is_fetched = ready_fetch(first, "dust_members", &rows);

    out[0] = '\0';
    for (size_t i = 0; is_fetched && i < rows.n; i++) {
        const struct cell *row = &rows.cells[i * MEMBERS_COLUMNS];
        size_t n = strlen(out);

        if (strcmp(text_of(&row[ROLE]), "voter") == 0 && strcmp(text_of(&row[STATE]), "up") != 0) {
            snprintf(out + n, ABSENT_VOTERS_SIZE - n, "%s member %llu at %s", n == 0 ? ". Not heard from:" : ",",
                (unsigned long long)cell_get_int(&row[ID]), text_of(&row[ADDRESS]));
        }
    }
    rows_free(&rows);
    return out;
}
