#include "ext/conn/queries.h"

#include <sqlite3ext.h>
#include <string.h>

#include "ext/conn/lost_transaction.h"
#include "vfs/file/statements.h"

/* Can it show the counters in page 1, or the schema table, whose root is there? A false alarm only costs a wait. FTS5
 * asks for data_version in each search, and that number belongs to the connection. */
static bool may_show_first_page(const char *sql)
{
    static const char fts5[] = "-- PRAGMA 'main'.data_version";

    return (strcasestr(sql, "pragma") != NULL && strcmp(sql, fts5) != 0) || strcasestr(sql, "sqlite_") != NULL;
}

/* Makes a query wait until the speculative data that it could show is committed. If that fails, the query is
 * interrupted. */
static void wait_for_commit(struct conn *c, struct dfile *f, sqlite3_stmt *stmt, const char *sql)
{
    bool may_wait = f->snap.seq != 0 ? speculation_may_wait(f) : f->has_turn;

    if (may_wait && speculation_wait(f, may_show_first_page(sql)) != DUST_OK) {
        c->lib->api->interruptx(c->db);
        c->interrupted = stmt;
    }
}

void queries_begin(struct conn *c, sqlite3_stmt *stmt, const char *sql)
{
    for (struct dfile *f = c->files; f != NULL; f = f->next) {
        speculation_begin_query(f);
        wait_for_commit(c, f, stmt, sql);
    }
}

void queries_begin_nested(struct conn *c, sqlite3_stmt *stmt, const char *sql)
{
    if (c->lib->api->stmt_readonly(stmt) && c->lib->api->column_count(stmt) > 0) {
        for (struct dfile *f = c->files; f != NULL; f = f->next) {
            wait_for_commit(c, f, stmt, sql);
        }
    }
}

void queries_begin_write(struct conn *c, sqlite3_stmt *stmt, const char *sql)
{
    c->unguarded = stmt;
    conn_trace_rows(c, ROWS_FOR_RETURNING, c->lib->api->column_count(stmt) > 0);
    for (struct dfile *f = c->files; f != NULL; f = f->next) {
        speculation_begin_write(f);

        /* An unfinished query that has not waited (early_rows.h) could show what this statement makes of its pages. */
        if (!f->speculation.in_write && !c->lib->api->stmt_readonly(stmt)) {
            wait_for_commit(c, f, stmt, sql);
        }
    }
}

static void guard_again(struct conn *c, const sqlite3_stmt *stmt)
{
    if (c->unguarded == stmt) {
        c->unguarded = NULL;
        conn_trace_rows(c, ROWS_FOR_RETURNING, false);
        for (struct dfile *f = c->files; f != NULL; f = f->next) {
            speculation_end_write(f);
        }
    }
}

void queries_row(struct conn *c, const sqlite3_stmt *stmt)
{
    guard_again(c, stmt);
}

/* Will SQLite run this statement again, with the interrupt cleared? Another running statement keeps the interrupt in force.
 * A SQLite without deprecated functions cannot be asked whether the statement is out of date. */
static bool may_escape_interrupt(const struct conn *c, sqlite3_stmt *stmt)
{
    const sqlite3_api_routines *api = c->lib->api;

    return (api->expired == NULL || api->expired(stmt)) && !statements_any_is_running(c->lib, c->db);
}

void queries_end(struct conn *c, sqlite3_stmt *stmt)
{
    guard_again(c, stmt);
    if (c->interrupted == stmt) {
        c->interrupted = NULL;
        if (c->lib->api->get_autocommit(c->db) == 0 && may_escape_interrupt(c, stmt)) {
            lost_transaction_abandon(c);
        }
    }
}
