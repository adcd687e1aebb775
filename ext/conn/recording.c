#include "ext/conn/recording.h"

#include <sqlite3ext.h>
#include <stdlib.h>
#include <strings.h>

#include "ext/conn/answers.h"
#include "ext/conn/conn.h"
#include "ext/util/target.h"
#include "vfs/file/statements.h"
#include "vfs/util/array.h"

#define FIRST_ROOM 4

struct recorded_savepoint {
    char *name;
    struct sqltext_place place;
    bool began_transaction;
};

/* ---- savepoints ---- */

static void keep_savepoints(struct recording *r, size_t n)
{
    while (r->n_savepoints > n) {
        free(r->savepoints[--r->n_savepoints].name);
    }
}

/* Each statement about a savepoint ends with its name. Returns a copy without quotes, or NULL if there is no memory. */
static char *savepoint_name(const char *sql)
{
    struct token last = first_token(&sql);
    char *name;

    for (struct token t = last; t.n != 0 && t.at[0] != ';'; t = next_token(&sql)) {
        last = t;
    }
    name = malloc(last.n + 1);
    if (name != NULL) {
        token_copy(last, name);
    }
    return name;
}

static void open_savepoint(struct conn *c, const char *sql)
{
    struct recording *r = &c->recording;
    char *name = ARRAY_MAKE_ROOM(r->savepoints, r->n_savepoints, r->room, FIRST_ROOM) ? savepoint_name(sql) : NULL;

    if (name == NULL) {
        keep_savepoints(r, 0);
        return;
    }
    r->savepoints[r->n_savepoints++] = (struct recorded_savepoint){
        .name = name,
        .place = sqltext_end(&c->files->sql),
        .began_transaction = c->lib->api->get_autocommit(c->db) != 0,
    };
}

/* The innermost one with the statement's name, counted from 1. 0: there is none. */
static size_t find_savepoint(struct recording *r, const char *sql)
{
    char *name = savepoint_name(sql);
    size_t n;

    if (name == NULL) {
        keep_savepoints(r, 0);
        return 0;
    }
    for (n = r->n_savepoints; n > 0 && strcasecmp(r->savepoints[n - 1].name, name) != 0; n--) {
    }
    free(name);
    return n;
}

static void release_savepoint(struct recording *r, const char *sql)
{
    size_t n = find_savepoint(r, sql);

    /* A RELEASE that commits can be refused, and then all savepoints stay. */
    if (n != 0 && !r->savepoints[n - 1].began_transaction) {
        keep_savepoints(r, n - 1);
    }
}

static void roll_back_to_savepoint(struct conn *c, const char *sql)
{
    struct recording *r = &c->recording;
    size_t n = find_savepoint(r, sql);

    if (n != 0) {
        sqltext_go_back(&c->files->sql, r->savepoints[n - 1].place);
        keep_savepoints(r, n);
    }
}

static void follow_savepoints(struct conn *c, const char *sql)
{
    struct recording *r = &c->recording;
    bool is_refused = c->writer != NULL; /* SQLite opens and releases none while a write is unfinished */

    if (r->n_savepoints != 0 && c->lib->api->get_autocommit(c->db) != 0) {
        keep_savepoints(r, 0);
    }
    if (may_begin_with(sql, 'S') && !is_refused && begins_with(sql, "SAVEPOINT")) {
        open_savepoint(c, sql);
    } else if (r->n_savepoints == 0 || !may_begin_with(sql, 'R')) {
        return;
    } else if (!is_refused && begins_with(sql, "RELEASE")) {
        release_savepoint(r, sql);
    } else if (begins_with(sql, "ROLLBACK") && !is_rollback(sql)) {
        roll_back_to_savepoint(c, sql);
    }
}

/* ---- statements ---- */

/* Does the text still end with the last statement? Its transaction may have ended, or a mark may have been added. */
static bool has_last(const struct conn *c)
{
    const struct recording *r = &c->recording;

    return r->last != NULL && r->after_last.generation == c->files->sql.generation &&
           r->after_last.len == c->files->sql.len;
}

static bool is_write_of_rows(const char *sql)
{
    struct token verb = first_token(&sql);

    return sql_word_is(verb.at, verb.n, "INSERT UPDATE DELETE REPLACE WITH");
}

static bool has_changed_rows(const struct conn *c)
{
    return c->lib->api->total_changes(c->db) != c->recording.total_changes;
}

/* SQLite counts the changes of a statement with RETURNING only after its last row. */
static bool may_be_unfinished(const struct conn *c)
{
    return c->recording.returns_rows && statements_count_running(c->lib, c->db) > 1;
}

void recording_begin_statement(struct conn *c, const char *sql)
{
    struct recording *r = &c->recording;

    if (has_last(c) && r->is_judged_by_rows && !has_changed_rows(c) && !may_be_unfinished(c)) {
        sqltext_go_back(&c->files->sql, r->before_last);
    }
    r->last = NULL;
    follow_savepoints(c, sql);
}

/* A comment before BEGIN labels the transaction. That is how `dust undo` knows that its script has run. */
static bool is_bare_begin(const char *sql)
{
    return may_begin_with(sql, 'B') && begins_with(sql, "BEGIN") && !(sql[0] == '/' && sql[1] == '*');
}

void recording_add(struct conn *c, sqlite3_stmt *stmt, const char *sql)
{
    const sqlite3_api_routines *api = c->lib->api;
    struct recording *r = &c->recording;
    struct dfile *f = c->files;
    char *expanded;

    if (f->statements == STATEMENTS_OFF || is_bare_begin(sql)) {
        return;
    }
    r->last = stmt;
    r->before_last = sqltext_end(&f->sql);
    r->total_changes = api->total_changes(c->db);
    r->is_judged_by_rows = !answers_is_redirected(stmt) && is_write_of_rows(sql);
    r->returns_rows = r->is_judged_by_rows && api->column_count(stmt) > 0;

    expanded = f->statements == STATEMENTS_EXPANDED ? api->expanded_sql(stmt) : NULL;
    sqltext_add(&f->sql, expanded != NULL ? expanded : sql);
    api->free(expanded);
    r->after_last = sqltext_end(&f->sql);
}

void recording_note_failure(const sqlite3_api_routines *api, sqlite3_stmt *stmt)
{
    sqlite3 *db = api->db_handle(stmt);
    struct conn *c = db != NULL ? conn_find(db) : NULL;

    if (c == NULL) {
        return;
    }
    api->mutex_enter(api->db_mutex(db));

    /* One that has met a lock is still running, and may be stepped again. */
    if (c->recording.last == stmt && has_last(c) && !api->stmt_busy(stmt)) {
        if (has_changed_rows(c) && is_write_of_rows(api->sql(stmt))) {
            sqltext_add(&c->files->sql, FAILED_MARK);
        } else {
            sqltext_go_back(&c->files->sql, c->recording.before_last);
        }
        c->recording.last = NULL;
    }
    api->mutex_leave(api->db_mutex(db));
}

void recording_free(struct conn *c)
{
    keep_savepoints(&c->recording, 0);
    free(c->recording.savepoints);
    c->recording = (struct recording){.last = NULL};
}
