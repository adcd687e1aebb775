#include "ext/conn/answers.h"

#include <sqlite3ext.h>

#include "ext/conn/lost_transaction.h"
#include "ext/util/target.h"
#include "vfs/util/rebind.h"

#define KEEPS_NOMEM 3034000 /* from this version on, sqlite3_step looks for SQLITE_NOMEM after a success too */

static const sqlite3_api_routines *shared; /* of the copy of SQLite that the dynamic linker finds */

/* The write that this thread is running through redirected_step. */
static _Thread_local struct redirected {
    sqlite3_stmt *stmt;
    struct conn *refusing; /* its connection, if its success has to be replaced */
} redirected;

/* ---- replacing a result ---- */

static void refuse_locks(struct conn *c, int rc)
{
    for (struct dfile *f = c->files; f != NULL; f = f->next) {
        f->speculation.lock_refusal = rc;
    }
}

/* Runs the statement again, so that it fails. With `rc` if it needs a new lock, and otherwise with SQLITE_INTERRUPT. */
static int fail_again(struct conn *c, sqlite3_stmt *stmt, enum second_run kind, int rc)
{
    c->lib->api->reset(stmt);
    c->second_run = kind;
    refuse_locks(c, rc);
    rc = c->lib->api->step(stmt);
    refuse_locks(c, SQLITE_OK);
    c->second_run = SECOND_RUN_NONE;
    return rc;
}

bool answers_handle_event(struct conn *c, unsigned event)
{
    if (c->second_run == SECOND_RUN_NONE) {
        return false;
    }
    if (event == SQLITE_TRACE_STMT) {
        c->lib->api->interruptx(c->db);
        return true;
    }
    if (c->second_run == SECOND_RUN_IN_HOOK) {
        return true;
    }

    /* This end of the statement is the one that the program sees, so the hook treats it as any other. */
    refuse_locks(c, SQLITE_OK);
    c->second_run = SECOND_RUN_NONE;
    return false;
}

static int redirected_step(sqlite3_stmt *stmt)
{
    struct redirected outer;
    struct conn *refusing;
    int rc;

    if (shared->stmt_readonly(stmt)) {
        return shared->step(stmt);
    }
    outer = redirected;
    redirected = (struct redirected){.stmt = stmt};
    rc = shared->step(stmt);
    refusing = redirected.stmt == stmt ? redirected.refusing : NULL;
    redirected = outer;
    if (refusing == NULL) {
        if (rc != SQLITE_ROW && rc != SQLITE_DONE) {
            recording_note_failure(shared, stmt);
        }
        return rc;
    }
    return fail_again(refusing, stmt, SECOND_RUN_AFTER_STEP, SQLITE_INTERRUPT);
}

bool answers_is_redirected(const sqlite3_stmt *stmt)
{
    return redirected.stmt == stmt;
}

void answers_start(struct sqlite_lib *lib)
{
    if (shared == NULL && rebind_find("sqlite3_step") == (void *)lib->api->step) {
        shared = lib->api;
        rebind_everywhere("sqlite3_step", (void *)redirected_step);
    }
}

/* The rollback comes first, because the statement may have changed the schema or another database. SQLite keeps a second run's
 * SQLITE_NOMEM only inside a transaction, and that run gets it only for a new lock. */
static void replace_success(struct conn *c, sqlite3_stmt *stmt)
{
    conn_run(c, "ROLLBACK");
    if (redirected.stmt == stmt) {
        redirected.refusing = c;
        return;
    }
    (void)fail_again(c, stmt, SECOND_RUN_IN_HOOK, SQLITE_NOMEM);
    lost_transaction_check(c, stmt);
    conn_run(c, "BEGIN");
}

/* A failure is replaced at once. If it were SQLITE_SCHEMA, SQLite would otherwise run the statement again, and might commit it. */
static void replace_result(struct conn *c, sqlite3_stmt *stmt)
{
    const sqlite3_api_routines *api = c->lib->api;
    bool has_succeeded;

    c->second_run = SECOND_RUN_IN_HOOK; /* the reset reports the statement's end once more */
    has_succeeded = api->reset(stmt) == SQLITE_OK;
    c->second_run = SECOND_RUN_NONE;
    if (!has_succeeded) {
        (void)fail_again(c, stmt, SECOND_RUN_IN_HOOK, SQLITE_INTERRUPT);
    } else if (api->get_autocommit(c->db) == 0) {
        replace_success(c, stmt);
    }
}

/* ---- the statements ---- */

static void expect_answer(struct conn *c, sqlite3_stmt *stmt)
{
    c->answering = stmt;
    for (struct dfile *f = c->files; f != NULL; f = f->next) {
        f->speculation.gives_answer = stmt != NULL;
        f->speculation.has_false_answer = false;
    }
}

static bool can_replace_result(const struct conn *c, const sqlite3_stmt *stmt)
{
    const sqlite3_api_routines *api = c->lib->api;

    if (!c->lib->can_replace_results) {
        return false;
    }
    return redirected.stmt == stmt || api->libversion_number() >= KEEPS_NOMEM || api->get_autocommit(c->db) != 0;
}

void answers_begin(struct conn *c, sqlite3_stmt *stmt, const char *sql)
{
    const sqlite3_api_routines *api = c->lib->api;
    bool gives_answer;

    if (api->stmt_readonly(stmt)) {
        gives_answer = c->files->speculation.read_seq != 0 && (is_commit(sql) || begins_with(sql, "RELEASE"));
    } else {
        gives_answer = !may_begin_with(sql, 'B') || !begins_with(sql, "BEGIN");
    }
    expect_answer(c, gives_answer ? stmt : NULL);
    c->total_changes = api->total_changes(c->db);
    if (gives_answer && !can_replace_result(c, stmt)) {
        for (struct dfile *f = c->files; f != NULL; f = f->next) {
            speculation_end_write(f); /* so it waits before it reads, as a query does */
        }
    }
}

/* The hook is not told of errors. But a write that has failed has changed no row, and a refused COMMIT has not ended. A write that has
 * not ended has met a lock, or is being reset. */
static bool has_changed_nothing(const struct conn *c, sqlite3_stmt *stmt)
{
    const sqlite3_api_routines *api = c->lib->api;

    if (api->stmt_readonly(stmt)) {
        return api->stmt_busy(stmt);
    }
    return !api->stmt_busy(stmt) && (api->changes(c->db) == 0 || api->total_changes(c->db) == c->total_changes);
}

void answers_end(struct conn *c, sqlite3_stmt *stmt)
{
    bool is_false = false;

    if (c->answering != stmt) {
        return;
    }
    for (struct dfile *f = c->files; f != NULL; f = f->next) {
        if (write_is_active(f->write_state) && speculation_may_wait(f) && has_changed_nothing(c, stmt)) {
            speculation_await_answer(f);
        }
        is_false = is_false || f->speculation.has_false_answer;
    }
    expect_answer(c, NULL);
    if (is_false) {
        replace_result(c, stmt);
    }
}
