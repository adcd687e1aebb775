#include "tools/dust/http/libsql/execution.h"

#include <stdio.h>
#include <string.h>

#include "tools/dust/common/statement.h"
#include "tools/dust/http/core/access.h"
#include "tools/dust/http/data/combine.h"
#include "tools/dust/http/data/pragmas.h"
#include "tools/dust/http/libsql/dialect.h"
#include "vfs/util/sql_scan.h"

struct statement {
    const char *sql;
    enum sql_kind kind;
    struct script *script;
    const struct step *step; /* NULL if it gets no result */
    size_t index;
    sqlite3_stmt *prepared;
};

/* ---- the session ---- */

/* Keeps the error of the call that has just failed. */
static bool fail(struct execution *x)
{
    int rc = sqlite3_extended_errcode(session_db(x->session));

    snprintf(x->failure.text, sizeof x->failure.text, "%s", session_error(x->session));
    return failure_of_sqlite(&x->failure, rc);
}

static bool run_own(struct execution *x, const char *sql)
{
    return sqlite3_exec(session_db(x->session), sql, NULL, NULL, NULL) == SQLITE_OK || fail(x);
}

bool execution_is_in_transaction(const struct execution *x)
{
    return x->session != NULL && !sqlite3_get_autocommit(session_db(x->session));
}

bool execution_has_temporary_objects(const struct execution *x)
{
    return x->session != NULL && session_is_changed(x->session) &&
           one_int(session_db(x->session), "SELECT count(*) FROM temp.sqlite_master", 1) != 0;
}

void execution_roll_back(struct execution *x)
{
    if (execution_is_in_transaction(x)) {
        sqlite3_exec(session_db(x->session), "ROLLBACK", NULL, NULL, NULL);
    }
}

/* Unlike the PRAGMA, this also works within a transaction. -1 changes nothing. Returns whether they are on. */
static bool set_foreign_keys(struct execution *x, int on)
{
    int are_on = 0;

    sqlite3_db_config(session_db(x->session), SQLITE_DBCONFIG_ENABLE_FKEY, on, &are_on);
    return are_on != 0;
}

static bool apply_settings(struct execution *x)
{
    if (x->stream->state.foreign_keys == KEYS_OFF) {
        session_discard(x->session);
        set_foreign_keys(x, 0);
    }
    for (const char *sql = x->stream->settings; *sql != '\0'; sql += strlen(sql) + 1) {
        if (!run_own(x, sql)) {
            return false;
        }
    }
    x->lacks_settings = false;
    return true;
}

static bool refuse_to_write(struct execution *x)
{
    return failure_set(&x->failure, "SQLITE_READONLY",
        "this user cannot write, because it lacks the permission \"execute\". Add that in the users file");
}

static bool take_session(struct execution *x)
{
    enum session_kind kind = access_may_execute(x->request) ? SESSION_STREAM : SESSION_READ;
    char error[HTTP_ERROR_MAX];

    /* After an unknown outcome, dust refuses a connection's writes until that is settled. */
    if (x->had_unknown_outcome && !execution_is_in_transaction(x) && !execution_has_temporary_objects(x)) {
        session_give(x->session);
        x->session = NULL;
        x->had_unknown_outcome = false;
    }
    if (x->session == NULL) {
        x->session = session_try_take(x->request, kind, LEVEL_CURRENT, error);
        x->lacks_settings = true;
    }
    x->patience.session = x->session;
    if (x->session == NULL) {
        return failure_set(&x->failure, CODE_UNAVAILABLE, "%s", error);
    }

    /* A held session may be from before its user lost the permission. */
    if (kind == SESSION_READ && sqlite3_txn_state(session_db(x->session), "main") == SQLITE_TXN_WRITE) {
        execution_roll_back(x);
        return refuse_to_write(x);
    }
    if (kind == SESSION_READ || !execution_is_in_transaction(x)) {
        session_set_read_only(x->session, kind == SESSION_READ);
    }
    sqlite3_busy_timeout(session_db(x->session), patience_lock_wait_ms(&x->patience));
    change_counter_set(session_counter(x->session), x->stream->state.counts);
    return !x->lacks_settings || apply_settings(x);
}

static bool reserve_place(struct execution *x)
{
    if (x->held != NULL || x->pipeline->closes) {
        return true;
    }
    x->held = held_reserve(x->held_streams, x->stream->state.user, access_may_execute(x->request));
    return x->held != NULL || failure_set(&x->failure, CODE_LIMIT,
                                  "too many streams have a transaction or temporary tables: a member holds %u, %u for "
                                  "one user, and %u for "
                                  "users who cannot write. End some, or retry later",
                                  HELD_MAX, HELD_MAX_PER_USER, HELD_MAX_OF_READERS);
}

/* ---- commits ---- */

/* After a failure: turns an unknown outcome into success or an abort, if it can. Returns whether it has committed. */
static bool has_committed_after_all(struct execution *x)
{
    if (x->failure.rc != SQLITE_IOERR_COMMIT_ATOMIC) {
        return false;
    }
    execution_roll_back(x);
    x->had_unknown_outcome = true;
    switch (patience_outcome(&x->patience)) {
    case OUTCOME_COMMITTED:
        return true;
    case OUTCOME_ABORTED:
        failure_of_loss(&x->failure, LOSS_ABORTED);
        return failure_of_sqlite(&x->failure, SQLITE_BUSY_SNAPSHOT);
    default:
        return failure_of_loss(&x->failure, LOSS_UNKNOWN);
    }
}

/* Ends a statement's own transaction. What a conflict has left, as with OR FAIL, is committed, as SQLite would do. */
static bool end_own_transaction(struct execution *x, bool has_succeeded, int64_t total_before)
{
    bool commits = has_succeeded || (is_conflict(x->failure.rc) && execution_is_in_transaction(x));
    struct change_counts *counts = &x->stream->state.counts;
    struct failure conflict;

    if (!has_succeeded) {
        conflict = x->failure;
    }
    if (commits && !run_own(x, "COMMIT") && !has_committed_after_all(x)) {
        *counts = (struct change_counts){.last_rowid = counts->last_rowid, .total = total_before};
        has_succeeded = false;
    } else if (!has_succeeded) {
        x->failure = conflict;
    }
    execution_roll_back(x);
    return has_succeeded;
}

/* ---- one statement ---- */

static void end_result(struct execution *x, const struct statement *s)
{
    const struct change_counts *counts = &x->stream->state.counts;

    if (s->step != NULL) {
        answer_end_rows(
            &x->answer, s->kind == SQL_ROWS ? counts->changes : 0, s->kind == SQL_ROWS ? &counts->last_rowid : NULL);
    }
}

static void begin_result(struct execution *x, const struct statement *s)
{
    if (s->step != NULL) {
        answer_begin_rows(&x->answer, s->index, s->prepared);
    }
}

/* Steps the statement to its end, under the time limit, and writes its result. */
static bool step_to_end(struct execution *x, const struct statement *s)
{
    bool wants_rows = s->step != NULL && s->step->wants_rows;
    int rc;

    session_limit(x->session, x->request->server->options.statement_ms);
    rc = sqlite3_step(s->prepared);
    begin_result(x, s);
    while (rc == SQLITE_ROW && (!wants_rows || answer_add_row(&x->answer, s->prepared, &x->failure))) {
        rc = sqlite3_step(s->prepared);
    }
    session_limit(x->session, 0);

    /* Its rows cannot be stored. With RETURNING, it has made all its changes by now, and must not keep them. */
    if (rc == SQLITE_ROW && s->kind == SQL_ROWS) {
        sqlite3_reset(s->prepared);
        execution_roll_back(x);
    }
    if (rc != SQLITE_ROW && rc != SQLITE_DONE) {
        fail(x);
    }
    sqlite3_reset(s->prepared);
    x->stream->state.counts = change_counter_get(session_counter(x->session));
    if (s->kind == SQL_ROWS) {
        x->stream->state.counts.changes = sqlite3_changes64(session_db(x->session));
    }
    if (rc != SQLITE_DONE && !has_committed_after_all(x)) {
        return false;
    }
    end_result(x, s);
    return true;
}

static bool check_is_one_statement(struct execution *x, const struct script *rest)
{
    return script_done(rest) ||
           failure_set(&x->failure, "SQL_MANY_STATEMENTS",
               "the SQL has more than one statement, so none was run. Send them as a batch or a sequence");
}

static bool prepare(struct execution *x, struct statement *s)
{
    int rc = script_next(s->script, x->session, &s->prepared, x->failure.text);

    if (rc != SQLITE_OK) {
        dialect_explain(s->sql, &x->failure);
        return failure_of_sqlite(&x->failure, rc);
    }
    if (s->step != NULL && !check_is_one_statement(x, s->script)) {
        return false;
    }
    if (!sqlite3_stmt_readonly(s->prepared) && !access_may_execute(x->request)) {
        return refuse_to_write(x);
    }
    return true;
}

static bool may_leave_something(const struct execution *x, const struct statement *s)
{
    bool may_make_temporary_object = SQL_BEGINS_WITH(s->sql, "CREATE") && session_is_changed(x->session);

    return s->kind == SQL_BEGIN || s->kind == SQL_SAVEPOINT || may_make_temporary_object;
}

static bool run_prepared(struct execution *x, const struct statement *s)
{
    int64_t total_before = x->stream->state.counts.total;

    if (may_leave_something(x, s) && !reserve_place(x)) {
        return false;
    }
    if (s->kind != SQL_ROWS || execution_is_in_transaction(x)) {
        return step_to_end(x, s);
    }
    return run_own(x, "BEGIN IMMEDIATE") && end_own_transaction(x, step_to_end(x, s), total_before);
}

static bool run_plainly(struct execution *x, struct statement *s)
{
    bool has_succeeded = prepare(x, s) && run_prepared(x, s);

    /* Clients tend to send the same SQL with other arguments. But a PRAGMA acts when it is prepared. */
    if (has_succeeded && (s->kind == SQL_ROWS || SQL_BEGINS_WITH(s->sql, "SELECT"))) {
        session_keep(x->session, s->prepared);
    } else {
        sqlite3_finalize(s->prepared);
    }
    return has_succeeded;
}

/* ---- statements that need more ---- */

static bool run_read_only_begin(struct execution *x, struct statement *s)
{
    s->script->sql = sql_next_statement(s->sql);
    if (s->step != NULL && !check_is_one_statement(x, s->script)) {
        return false;
    }
    if (!reserve_place(x) || !run_own(x, "BEGIN")) {
        return false;
    }
    session_set_read_only(x->session, true);
    begin_result(x, s);
    end_result(x, s);
    return true;
}

static bool run_drop_table(struct execution *x, struct statement *s)
{
    bool were_on = set_foreign_keys(x, -1), has_succeeded;

    set_foreign_keys(x, 0);
    has_succeeded = run_plainly(x, s);
    set_foreign_keys(x, were_on);
    return has_succeeded;
}

static bool run_foreign_keys(struct execution *x, struct statement *s, bool turns_on)
{
    bool were_on = set_foreign_keys(x, -1);
    int rc = SQLITE_DONE;

    if (!turns_on && dialect_only_sets(x->pipeline)) {
        rc = dialect_check_lost_keys_off(session_db(x->session), &x->failure);
    }
    if (rc != SQLITE_DONE) {
        return rc != SQLITE_ROW && fail(x);
    }
    if (!run_plainly(x, s)) {
        set_foreign_keys(x, were_on); /* SQLite applies it before it finds a mistake in its syntax */
        return false;
    }
    if (!execution_is_in_transaction(x)) {
        x->stream->state.foreign_keys = set_foreign_keys(x, -1) ? KEYS_ON : KEYS_OFF;
    }
    return true;
}

static bool run_setting(struct execution *x, struct statement *s, const struct sql_pragma *pragma)
{
    char before[SETTINGS_BYTES_MAX];

    if (sql_word_is(pragma->name, pragma->name_size, "foreign_keys")) {
        return run_foreign_keys(x, s, pragma->is_true);
    }

    /* It ends with its transaction. */
    if (sql_word_is(pragma->name, pragma->name_size, "defer_foreign_keys")) {
        return run_plainly(x, s);
    }
    memcpy(before, x->stream->settings, sizeof before);
    if (!stream_keep_setting(x->stream, s->sql, (size_t)(sql_next_statement(s->sql) - s->sql))) {
        return failure_set(
            &x->failure, CODE_LIMIT, "a stream's PRAGMAs can have %u bytes in all. Set fewer", SETTINGS_BYTES_MAX);
    }
    if (!run_plainly(x, s)) {
        memcpy(x->stream->settings, before, sizeof before);
        return false;
    }
    return true;
}

static bool is_setting(const char *sql, struct sql_pragma *pragma)
{
    return sql_pragma_with_argument(sql, pragma) && pragmas_is_setting(pragma);
}

/* If another request has just given up for lack of a leader, this one does not wait for an election again. */
static bool begin_statement(struct execution *x)
{
    if (!take_session(x)) {
        return false;
    }
    if (!execution_is_in_transaction(x) && member_lost_leader(x->request->server, x->session)) {
        snprintf(x->failure.text, sizeof x->failure.text, NO_LEADER);
        return failure_of_sqlite(&x->failure, SQLITE_BUSY);
    }
    return true;
}

static bool run_alone(struct execution *x, struct statement *s)
{
    struct sql_pragma pragma;

    if (!begin_statement(x)) {
        return false;
    }
    if (s->kind == SQL_BEGIN && dialect_begins_read_only(s->sql)) {
        return run_read_only_begin(x, s);
    }
    if (x->stream->state.foreign_keys == KEYS_BY_DEFAULT && SQL_BEGINS_WITH(s->sql, "DROP", "TABLE")) {
        return run_drop_table(x, s);
    }
    return is_setting(s->sql, &pragma) ? run_setting(x, s, &pragma) : run_plainly(x, s);
}

static bool may_combine(const struct execution *x, const struct statement *s)
{
    bool is_plain = x->session == NULL && x->stream->settings[0] == '\0' && x->stream->state.foreign_keys != KEYS_OFF;

    return is_plain && s->step != NULL && access_may_execute(x->request) && sql_inserts_one_row(s->sql);
}

/* Inserts one row, in a transaction that it shares with other requests if there are any. */
static bool run_combined(struct execution *x, struct statement *s)
{
    struct insert insert = {.item = s->script->item, .is_of_stream = true, .counts = x->stream->state.counts};
    enum combined result = combine_begin(x->request->served, &insert);
    bool has_succeeded = result == COMBINED_COMMITTED;

    if (result == COMBINED_ALONE) {
        has_succeeded = run_alone(x, s);
    } else if (result == COMBINED_LOST) {
        failure_of_loss(&x->failure, LOSS_UNKNOWN);
    } else {
        x->stream->state.counts = insert.counts;
        begin_result(x, s);
        end_result(x, s);
    }
    combine_end(x->request->served, &insert);
    return has_succeeded;
}

/* The checks that must come before it is prepared, at which a PRAGMA already acts. */
static bool check_statement(struct execution *x, const struct script *script, bool must_be_one)
{
    const char *sql = script->sql;

    if (script_done(script)) {
        return failure_set(&x->failure, "SQL_NO_STATEMENT", "the SQL has no statement");
    }
    if (SQL_BEGINS_WITH(sql, "EXPLAIN", "PRAGMA") || SQL_BEGINS_WITH(sql, "EXPLAIN", "QUERY", "PLAN", "PRAGMA")) {
        return failure_set(&x->failure, CODE_UNSUPPORTED, "EXPLAIN would run the PRAGMA. Send the PRAGMA alone");
    }
    if (SQL_BEGINS_WITH(sql, "PRAGMA")) {
        struct script rest = {.item = script->item, .sql = sql_next_statement(sql)};

        if (script->item->n_values != 0) {
            return failure_set(&x->failure, "ARGS_INVALID", "a PRAGMA takes no arguments");
        }
        if (must_be_one && !check_is_one_statement(x, &rest)) {
            return false;
        }
    }
    return answer_check_room(&x->answer, &x->failure);
}

bool execution_run(struct execution *x, struct script *script, const struct step *step, size_t index)
{
    struct statement s = {
        .sql = script->sql, .kind = sql_kind(script->sql), .script = script, .step = step, .index = index};

    x->failure.rc = SQLITE_OK;
    if (!check_statement(x, script, step != NULL)) {
        return false;
    }
    return may_combine(x, &s) ? run_combined(x, &s) : run_alone(x, &s);
}

bool execution_describe(struct execution *x, struct script *script)
{
    sqlite3_stmt *stmt = NULL;
    struct sql_pragma pragma;
    bool is_good;
    int rc;

    if (!check_statement(x, script, true)) {
        return false;
    }

    /* SQLite would apply the first while it prepares it, and might not know the second. */
    if (is_setting(script->sql, &pragma) || dialect_begins_read_only(script->sql)) {
        answer_description(&x->answer, NULL);
        return true;
    }
    if (!begin_statement(x) || !run_own(x, SQL_LOAD_SCHEMA)) {
        return false;
    }

    /* A statement that the session has kept would show the columns of an old schema. */
    sqlite3_finalize(session_reuse(x->session, script->sql));
    rc = script_prepare(script, x->session, &stmt, x->failure.text);
    is_good = rc == SQLITE_OK ? check_is_one_statement(x, script) : failure_of_sqlite(&x->failure, rc);
    if (is_good) {
        answer_description(&x->answer, stmt);
    }
    sqlite3_finalize(stmt);
    return is_good;
}
