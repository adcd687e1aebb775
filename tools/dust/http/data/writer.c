#include "tools/dust/http/data/writer.h"

#include <stdio.h>
#include <string.h>

#include "tools/dust/http/sql/results.h"
#include "tools/dust/http/sql/script.h"
#include "tools/dust/http/util/keywords.h"
#include "vfs/file/sqltext.h"
#include "vfs/util/clock.h"

#define TIMED_OUT "execute timeout"
#define ROLLED_BACK "the transaction was rolled back"
#define LEFT_OPEN                                                                                                      \
    "the request left a transaction open, so it was rolled back: send COMMIT in the same request, or use the "         \
    "parameter `transaction`"
#define SAVEPOINT "dust_statement"

enum owner { NONE, OURS, THEIRS };

/* A place in the request, between two statements. */
struct place {
    size_t item;
    struct script script; /* script.item is NULL if the item has not begun */
    uint64_t item_started_us;
    bool item_wrote;
    struct output_place out;
    int64_t last_insert_id, rows_affected;
};

struct writer {
    struct write_job *job;
    struct session *session;
    sqlite3 *db;
    struct place at, settled;
    enum owner owner;
    bool ours_has_writes;
    bool uses_autocommit; /* the request's one INSERT runs without BEGIN and COMMIT */
    bool done;
    bool counted_rows;        /* at.rows_affected comes from this request */
    const char *starts_anew;  /* the statement that has rolled ours back, and is to come first in the next */
    bool starts_anew_expired; /* it did so by running out of time, and is not run again */
    size_t their_failed_item; /* the first that failed in their transaction, if their_error is not "" */
    char their_error[HTTP_ERROR_MAX];
    char error[HTTP_ERROR_MAX]; /* of the last failure */
};

/* ---- results ---- */

static void set_error(struct writer *w, const char *text)
{
    snprintf(w->error, sizeof w->error, "%s", text);
}

static bool store_output(struct writer *w)
{
    return results_store(w->job->out, w->job->spool, w->error);
}

static void cut_output(struct writer *w, struct output_place place)
{
    results_cut(w->job->out, w->job->spool, place);
}

static void next_item(struct writer *w)
{
    w->at.item++;
    w->at.script.item = NULL;
    w->at.out = w->job->out->at;
}

static void add_write_result(struct writer *w, int64_t last_insert_id, int64_t rows_affected)
{
    results_add_write(w->job->out, w->job->shape, last_insert_id, rows_affected, w->at.item_started_us);
}

/* Runs the statement, and adds its rows as a result. Returns SQLITE_ROW if they cannot be stored. */
static int add_rows_result(struct writer *w, sqlite3_stmt *stmt)
{
    struct rows rows = {.stmt = stmt, .out = w->job->out, .shape = w->job->shape};
    int rc;

    output_open(rows.out, '{');
    do {
        rc = rows_write(&rows);
    } while (rc == SQLITE_ROW && store_output(w));
    if (w->job->shape.timings) {
        results_put_time(rows.out, w->at.item_started_us);
    }
    output_close(rows.out, '}');
    rows_release(&rows);
    return rc;
}

/* ---- transactions ---- */

/* The writer has begun a transaction that the request did not ask for. */
static bool is_in_implicit_transaction(const struct writer *w)
{
    return w->owner == OURS && !w->job->transaction;
}

/* Keeps the text of the call that has just failed, and returns its extended code. */
static int note_failure(struct writer *w)
{
    int rc = sqlite3_extended_errcode(w->db);

    set_error(w, session_error(w->session));
    return rc != SQLITE_OK ? rc : SQLITE_ERROR;
}

static int run_own(struct writer *w, const char *sql)
{
    return sqlite3_exec(w->db, sql, NULL, NULL, NULL) == SQLITE_OK ? SQLITE_OK : note_failure(w);
}

static void roll_back(struct writer *w)
{
    if (!sqlite3_get_autocommit(w->db)) {
        sqlite3_exec(w->db, "ROLLBACK", NULL, NULL, NULL);
    }
    w->owner = NONE;
}

/* Rolls back, and returns to the last place at which no transaction was open, without the results since. */
static void go_back(struct writer *w)
{
    roll_back(w);
    w->at = w->settled;
    w->their_error[0] = '\0';
    cut_output(w, w->at.out);
    sqlite3_set_last_insert_rowid(w->db, w->at.last_insert_id);
}

/* Ends the request with w->error, and with only its final results. */
static void give_up(struct writer *w)
{
    go_back(w);
    memcpy(w->job->error, w->error, sizeof w->error);
    w->done = true;
}

/* Goes back, so that the transaction runs again, or ends the request if patience.h says so. */
static void retry_or_give_up(struct writer *w, int rc)
{
    go_back(w);
    if (!sqlite3_get_autocommit(w->db) || !patience_retry(&w->job->patience, rc, w->error)) {
        give_up(w);
    }
}

/* Turns an unknown outcome into success or an abort, if it can. */
static int resolve(struct writer *w, int rc)
{
    if (rc != SQLITE_IOERR_COMMIT_ATOMIC) {
        return rc;
    }
    roll_back(w);
    switch (patience_outcome(&w->job->patience)) {
    case OUTCOME_COMMITTED:
        w->job->has_committed = true;
        return SQLITE_OK;
    case OUTCOME_ABORTED:
        set_error(w, "the transaction was aborted by a change of leader, and nothing was written. Retry it");
        return SQLITE_BUSY_SNAPSHOT;
    default:
        set_error(w, OUTCOME_LOST);
        give_up(w);
        return rc;
    }
}

void writer_mark_batch(sqlite3 *db, unsigned n_requests)
{
    char mark[64];

    if (n_requests > 1) {
        snprintf(mark, sizeof mark, BATCH_MARK "%u" BATCH_MARK_END, n_requests);
        sqlite3_file_control(db, "main", SQLTEXT_FCNTL_ADD, mark);
    }
}

/* Begins the writer's own transaction. Returns false if it has gone back or given up instead. */
static bool begin(struct writer *w)
{
    int rc = run_own(w, "BEGIN IMMEDIATE");

    if (rc != SQLITE_OK) {
        retry_or_give_up(w, rc);
        return false;
    }
    writer_mark_batch(w->db, w->job->n_requests);
    w->owner = OURS;
    w->ours_has_writes = false;
    return true;
}

static void commit(struct writer *w)
{
    int rc = resolve(w, run_own(w, "COMMIT"));

    if (rc == SQLITE_OK) {
        w->owner = NONE;
        w->job->has_committed = true;
    } else if (!w->done) {
        retry_or_give_up(w, rc);
    }
}

/* Ends the request because the client's own transaction is lost. Each of its items up to the current one gets an
 * error. */
static void end_theirs(struct writer *w, const char *why)
{
    roll_back(w);
    cut_output(w, w->settled.out);
    for (size_t i = w->settled.item; i < w->at.item && store_output(w); i++) {
        bool failed = w->their_error[0] != '\0' && i == w->their_failed_item;

        if (w->job->items[i].size > 0) {
            results_add_error(w->job->out, failed ? w->their_error : ROLLED_BACK);
        }
    }
    snprintf(w->job->error, sizeof w->job->error, "%s", why);
    w->done = true;
}

/* ---- a statement that fails ---- */

/* Rolls back after a statement has failed. Returns false if the error did not stand, and the writer has gone back
 * instead. */
static bool roll_back_after_error(struct writer *w)
{
    /* The error may be based on a transaction that has not committed yet. A PRAGMA with a row waits for those. */
    int rc = sqlite3_get_autocommit(w->db) ? SQLITE_OK : run_own(w, "PRAGMA schema_version");

    if (rc != SQLITE_OK) {
        retry_or_give_up(w, rc);
        return false;
    }
    roll_back(w);
    return true;
}

/* Makes sure that the statement has left no more behind than it would have outside a transaction. Returns false if the
 * writer has gone back instead. */
static bool undo_in_ours(struct writer *w, const char *sql, bool undo, bool expired)
{
    bool lost = sqlite3_get_autocommit(w->db);
    int rc = SQLITE_OK;

    /* The whole transaction goes if the request has asked for one, or if it has no earlier writes to keep. */
    if (w->job->transaction || (!w->ours_has_writes && (lost || undo))) {
        return roll_back_after_error(w);
    }

    /* SQLite has rolled back the earlier writes too. They run again, and are committed before this statement. */
    if (lost) {
        w->starts_anew = sql;
        w->starts_anew_expired = expired;
        go_back(w);
        return false;
    }
    if (undo) {
        rc = run_own(w, "ROLLBACK TO " SAVEPOINT);
    }
    if (rc != SQLITE_OK) {
        retry_or_give_up(w, rc);
    }
    return rc == SQLITE_OK;
}

/* Makes w->error the current item's result, and ends the request if the error has ended its transaction. */
static void add_error_result(struct writer *w)
{
    bool theirs_lost = w->owner == THEIRS && (w->job->bails || sqlite3_get_autocommit(w->db));

    /* Keep the error, because end_theirs writes all results of the client's transaction anew. */
    if (w->owner == THEIRS && (theirs_lost || w->their_error[0] == '\0')) {
        w->their_failed_item = w->at.item;
        memcpy(w->their_error, w->error, sizeof w->error);
    }
    cut_output(w, w->at.out);
    results_add_error(w->job->out, w->error);
    next_item(w);
    if (theirs_lost) {
        end_theirs(w, "an error has rolled back the request's transaction, so the statements after it were not run");
    } else if (w->job->bails) {
        w->at.item = w->job->n_items;
    }
    w->done = w->done || w->job->transaction;
}

/* Decides what follows from a failed statement: the request ends, the transaction runs again, or the item gets the
 * error. `undo` says that the statement at `sql` may have changed something that must not stay. */
static void fail_statement(struct writer *w, const char *sql, int rc, bool undo)
{
    enum interruption why = (rc & 0xff) == SQLITE_INTERRUPT ? session_interruption(w->session) : INTERRUPTION_NONE;

    if (why == INTERRUPTION_CLIENT_GONE || why == INTERRUPTION_STOPPING) {
        set_error(w, why == INTERRUPTION_STOPPING ? NOT_READY : "the client has closed its connection");
        give_up(w);
    } else if ((rc & 0xff) == SQLITE_BUSY || ((rc & 0xff) == SQLITE_INTERRUPT && why == INTERRUPTION_NONE)) {
        /* The statement is not at fault: a lock was busy, the transaction has aborted, or the watchdog did not
         * interrupt it. */
        retry_or_give_up(w, rc);
    } else if (w->uses_autocommit) {
        /* Only a transaction confirms the error, and tells the wait for the write lock from the statement's time. */
        w->uses_autocommit = false;
        go_back(w);
    } else {
        if (why == INTERRUPTION_TIMEOUT) {
            set_error(w, TIMED_OUT);
        }
        if (w->owner != OURS || undo_in_ours(w, sql, undo, why == INTERRUPTION_TIMEOUT)) {
            add_error_result(w);
        }
    }
}

/* ---- a statement ---- */

/* Decides whether the statement's rows are its item's result. Only those of an item's last statement can be. */
static bool is_shown(const struct writer *w, sqlite3_stmt *stmt, enum sql_kind kind)
{
    if (stmt == NULL || !script_done(&w->at.script)) {
        return false;
    }
    if (kind == SQL_ROWS) {
        return w->job->shows_returning && sqlite3_column_count(stmt) > 0;
    }
    return w->job->shows_reads && !w->at.item_wrote && (kind == SQL_READ || sqlite3_stmt_readonly(stmt));
}

/* Runs a statement under the time limit, and adds its rows to the results if they are shown. Returns SQLITE_OK or an
 * extended code. */
static int step(struct writer *w, sqlite3_stmt *stmt, enum sql_kind kind, bool shown)
{
    int rc = SQLITE_DONE;

    session_limit(w->session, w->job->statement_ms);
    if (shown) {
        rc = add_rows_result(w, stmt);
    } else if (stmt != NULL) {
        /* A write runs to its end. A read whose rows nobody sees stops at the first. */
        while ((rc = sqlite3_step(stmt)) == SQLITE_ROW && kind != SQL_READ) {
        }
    }
    session_limit(w->session, 0);

    /* Here SQLITE_ROW means that the rows could not be stored. */
    w->done = shown && rc == SQLITE_ROW;
    return rc == SQLITE_ROW || rc == SQLITE_DONE ? SQLITE_OK : note_failure(w);
}

/* Decides whether a statement in an implicit transaction has broken a deferred foreign key. Outside a transaction, the
 * statement's own commit would have found this. */
static bool breaks_deferred_key(const struct writer *w)
{
    return is_in_implicit_transaction(w) && session_has_broken_key(w->session);
}

/* Notes that a statement has succeeded, and ends its item if it was the last one. */
static void succeed(struct writer *w, bool shown)
{
    /* The statement may have begun or ended the client's own transaction, or have committed by itself. */
    if (w->owner != OURS) {
        bool open = !sqlite3_get_autocommit(w->db);

        w->job->has_committed = w->job->has_committed || (!open && (w->owner == THEIRS || w->at.item_wrote));
        w->owner = open ? THEIRS : NONE;
    }
    if (script_done(&w->at.script)) {
        if (!shown) {
            add_write_result(w, w->at.last_insert_id, w->at.rows_affected);
        }
        next_item(w);
    }
}

/* Runs a prepared statement, which it takes over, and handles its success or failure. */
static void execute(struct writer *w, const char *sql, sqlite3_stmt *stmt, enum sql_kind kind)
{
    bool shown = is_shown(w, stmt, kind), writes = kind != SQL_READ && !sqlite3_stmt_readonly(stmt), undo;
    int64_t total_changes = sqlite3_total_changes64(w->db);
    int rc = step(w, stmt, kind, shown);

    if (kind == SQL_ROWS) {
        /* If the outcome is unknown, SQLite's count does not hold. The insert has its one row if it turns out to have
         * committed. */
        w->at.rows_affected = w->uses_autocommit && rc == SQLITE_IOERR_COMMIT_ATOMIC ? 1 : sqlite3_changes64(w->db);
        w->counted_rows = true;
    }
    w->at.last_insert_id = sqlite3_last_insert_rowid(w->db);
    if (w->done) {
        roll_back(w); /* before the statement ends, which could commit it */
        sqlite3_finalize(stmt);
        give_up(w);
        return;
    }
    if (rc == SQLITE_OK && kind == SQL_ROWS) {
        session_keep(w->session, stmt); /* clients tend to send the same SQL with other parameters */
    } else {
        sqlite3_finalize(stmt);
    }

    /* This may have been a commit: that of a statement outside a transaction, or the client's own COMMIT. */
    rc = resolve(w, rc);
    undo = writes && rc != SQLITE_OK && !is_conflict(rc);
    if (writes && (rc == SQLITE_OK || is_conflict(rc)) && breaks_deferred_key(w)) {
        set_error(w, "FOREIGN KEY constraint failed");
        rc = SQLITE_CONSTRAINT_FOREIGNKEY;
        undo = true;
    }
    /* With OR FAIL, a part of it may have been committed, so it must not run again. */
    w->uses_autocommit = w->uses_autocommit && !(is_conflict(rc) && sqlite3_total_changes64(w->db) != total_changes);
    if (rc == SQLITE_OK) {
        w->at.item_wrote = w->at.item_wrote || writes;
        succeed(w, shown);
    } else if (!w->done) {
        fail_statement(w, sql, rc, undo);
    }
    w->ours_has_writes = w->ours_has_writes || writes;
}

/* Opens the transaction that the statement needs, if any, and prepares it. Returns false if it cannot be run now. */
static bool prepare(struct writer *w, enum sql_kind kind, bool needs_ours, sqlite3_stmt **stmt)
{
    const char *sql = w->at.script.sql;
    bool begins = w->owner == NONE && needs_ours;
    int rc = SQLITE_ERROR;

    /* Where it can, it prepares before it takes the write lock, which other writers are waiting for. An error counts
     * only with the lock, because this member may not have the newest schema until then. */
    if (begins && kind == SQL_ROWS) {
        rc = script_next(&w->at.script, w->session, stmt, w->error);
        w->at.script = rc == SQLITE_OK ? w->at.script : w->settled.script;
    }
    if ((rc & 0xff) == SQLITE_BUSY) {
        retry_or_give_up(w, rc);
        return false;
    }
    w->uses_autocommit = w->uses_autocommit && rc == SQLITE_OK;
    if (begins && !w->uses_autocommit && !begin(w)) {
        sqlite3_finalize(*stmt);
        return false;
    }
    if (rc != SQLITE_OK) {
        rc = script_next(&w->at.script, w->session, stmt, w->error);
    }
    if (rc != SQLITE_OK) {
        fail_statement(w, sql, rc, false);
    }
    return rc == SQLITE_OK;
}

/* Returns why the statement must not run, or NULL if it may. */
static const char *refusal_of(const struct writer *w, const char *sql, enum sql_kind kind)
{
    bool ends_transaction_early = w->job->transaction && kind == SQL_END;
    bool has_expired = sql == w->starts_anew && w->starts_anew_expired;

    if (!ends_transaction_early && !has_expired) {
        return NULL;
    }
    if (kind == SQL_END) {
        return "cannot use COMMIT or ROLLBACK with the parameter `transaction`";
    }
    return TIMED_OUT;
}

/* Takes over the statement. If it fails, the savepoint keeps the earlier writes of the transaction. */
static void execute_in_savepoint(struct writer *w, const char *sql, sqlite3_stmt *stmt, enum sql_kind kind)
{
    int rc = run_own(w, "SAVEPOINT " SAVEPOINT);

    if (rc != SQLITE_OK) {
        sqlite3_finalize(stmt);
        retry_or_give_up(w, rc);
        return;
    }
    execute(w, sql, stmt, kind);
    if (w->owner != OURS) {
        return; /* the savepoint has ended with the transaction */
    }
    rc = run_own(w, "RELEASE " SAVEPOINT);
    if (rc != SQLITE_OK) {
        retry_or_give_up(w, rc);
    }
}

/* Runs the next statement in the transaction that it needs, or first commits one that it cannot join. */
static void run_statement(struct writer *w)
{
    const char *sql = w->at.script.sql;
    enum sql_kind kind = sql_kind(sql);
    bool is_ordinary = kind == SQL_READ || kind == SQL_ROWS || kind == SQL_SCHEMA;
    bool may_join_transaction = is_ordinary && sql != w->starts_anew;
    bool needs_ours = is_ordinary || w->job->transaction;
    bool is_prepared, needs_savepoint;
    sqlite3_stmt *stmt = NULL;
    const char *refusal;

    /* The place stays the same, so the next call runs this statement. */
    if (is_in_implicit_transaction(w) && !may_join_transaction) {
        commit(w);
        return;
    }
    refusal = refusal_of(w, sql, kind);
    if (refusal != NULL) {
        set_error(w, refusal);
        fail_statement(w, sql, SQLITE_ERROR, false);
        return;
    }
    is_prepared = prepare(w, kind, needs_ours, &stmt);
    if (!is_prepared) {
        return;
    }

    /* Without earlier writes, a failure can roll back the whole transaction instead. */
    needs_savepoint = is_in_implicit_transaction(w) && w->ours_has_writes && kind != SQL_READ;
    if (needs_savepoint) {
        execute_in_savepoint(w, sql, stmt, kind);
    } else {
        execute(w, sql, stmt, kind);
    }
}

/* ---- the request ---- */

/* Takes one step through the request: runs a statement, passes an item that has none, or ends the transaction or the
 * request. */
static void advance(struct writer *w)
{
    const struct item *item = w->at.item < w->job->n_items ? &w->job->items[w->at.item] : NULL;

    if (item != NULL && w->at.script.item == NULL) {
        w->at.script = script_start(item);
        w->at.item_started_us = w->job->shape.timings ? clock_us() : 0;
        w->at.item_wrote = false;
    }

    /* With no transaction open, everything so far is final, and a retry comes back to this place. */
    if (w->owner == NONE) {
        w->settled = w->at;
        w->their_error[0] = '\0';
    }
    if (!store_output(w)) {
        give_up(w);
    } else if (item != NULL && !script_done(&w->at.script)) {
        run_statement(w);
    } else if (item != NULL) {
        if (item->size > 0) {
            add_write_result(w, 0, 0); /* only comments */
        }
        next_item(w);
    } else if (w->owner == OURS) {
        commit(w);
    } else if (w->owner == THEIRS) {
        end_theirs(w, LEFT_OPEN);
    } else {
        w->done = true;
    }
}

/* Runs the job's statements through the states of writer.h, until they are committed or have failed. */
void writer_run(struct write_job *job)
{
    struct server *server = job->patience.server;
    struct http_database *d = session_served(job->patience.session);
    struct writer w = {.job = job, .session = job->patience.session, .db = session_db(job->patience.session)};
    int64_t earlier_id = atomic_load(&d->last_insert_id);

    if (!job->patience.queued && member_lost_leader(server, w.session)) {
        snprintf(job->error, sizeof job->error, NO_LEADER);
        return;
    }
    w.uses_autocommit = job->n_items == 1 && !job->transaction && sql_inserts_one_row(job->items[0].sql);
    w.at.out = job->out->at;

    /* As on rqlite's one write connection, both values carry over from the last request. */
    w.at.last_insert_id = earlier_id;
    w.at.rows_affected = atomic_load(&d->rows_affected);
    sqlite3_set_last_insert_rowid(w.db, earlier_id);
    sqlite3_busy_timeout(w.db, patience_lock_wait_ms(&job->patience));
    while (!w.done) {
        advance(&w);
    }
    sqlite3_busy_timeout(w.db, (int)server->options.statement_ms);

    /* Store only what this request has changed, so that it does not put an old value over another request's. */
    if (w.at.last_insert_id != earlier_id) {
        atomic_store(&d->last_insert_id, w.at.last_insert_id);
    }
    if (w.counted_rows) {
        atomic_store(&d->rows_affected, w.at.rows_affected);
    }
}
