#include "ext/conn/lost_transaction.h"

#include <sqlite3ext.h>
#include <string.h>

#include "ext/conn/last_failure.h"
#include "ext/member/opener.h"
#include "ext/util/target.h"
#include "vfs/file/shell_hint.h"

static void set_loss(struct conn *c, enum loss loss)
{
    c->has_lost = loss != LOSS_NONE;
    c->has_gone_on = c->has_gone_on && c->has_lost;
    for (struct dfile *f = c->files; f != NULL; f = f->next) {
        f->loss = loss;
    }
}

static bool is_in_transaction(const struct conn *c)
{
    return c->lib->api->get_autocommit(c->db) == 0;
}

static void end_stand_in(struct conn *c)
{
    if (is_in_transaction(c)) {
        conn_run(c, "COMMIT");
    }
}

/* The same while a statement runs that may write, but has written nothing. SQLite allows no COMMIT beside that. */
static void end_stand_in_beside_write(struct conn *c)
{
    end_stand_in(c);
    if (is_in_transaction(c)) {
        conn_run(c, "ROLLBACK");
    }
}

static void begin_stand_in(struct conn *c)
{
    if (!is_in_transaction(c)) {
        conn_run(c, "BEGIN");
    }
}

static bool is_reported(const struct conn *c)
{
    for (const struct dfile *f = c->files; f != NULL; f = f->next) {
        if (f->loss == LOSS_REPORTED) {
            return true;
        }
    }
    return false;
}

void lost_transaction_abandon(struct conn *c)
{
    conn_run(c, "ROLLBACK");
    if (!is_in_transaction(c)) {
        set_loss(c, LOSS_NO_READS);
        c->retries_by_savepoint = false;
        return;
    }

    /* An authorizer has refused the ROLLBACK. The transaction gets no page any more, and cannot commit. */
    for (struct dfile *f = c->files; f != NULL; f = f->next) {
        if (write_is_active(f->write_state)) {
            f->torn = f->snap_lost = true;
            file_drop_torn_pages(f);
        }
    }
}

void lost_transaction_check(struct conn *c, sqlite3_stmt *stmt)
{
    struct dfile *f = c->files;
    const char *sql;

    if (c->in_transaction != stmt) {
        return;
    }
    c->in_transaction = NULL;
    while (f != NULL && !f->refused) {
        f = f->next;
    }

    /* The savepoint of a failed RELEASE makes SQLite count the transaction as open (savepoint.h). */
    if (f == NULL || (is_in_transaction(c) && !c->savepoint_due)) {
        return;
    }
    sql = c->lib->api->sql(stmt);
    if (is_rollback(sql)) {
        return;
    }
    c->rollback_due = is_commit(sql);
    shell_hint_failed_commit(f, sql);

    /* The command knows that a failed commit has rolled back. */
    if (&dust_opener == NULL) {
        set_loss(c, LOSS_NO_WRITES);
        c->retries_by_savepoint = begins_with(sql, "RELEASE");
    }
}

/* Does this statement show that the program knows of the loss, and goes on without the transaction? */
static bool starts_over(const struct conn *c, const char *sql)
{
    if (begins_with(sql, "SAVEPOINT")) {
        return c->retries_by_savepoint;
    }
    return begins_with(sql, "BEGIN") || (begins_with(sql, "SELECT") && strcasestr(sql, "dust_outcome") != NULL);
}

static void act_on_statement(struct conn *c, const char *sql)
{
    set_loss(c, LOSS_NO_WRITES);
    if (is_rollback(sql)) {
        set_loss(c, LOSS_NONE);
        begin_stand_in(c);
    } else if (starts_over(c, sql)) {
        set_loss(c, LOSS_NONE);
        end_stand_in_beside_write(c); /* BEGIN IMMEDIATE counts as a write */
    } else if (is_commit(sql)) {
        end_stand_in(c);
        if (is_in_transaction(c)) {
            c->lib->api->interruptx(c->db);
        } else if (c->has_gone_on) {
            set_loss(c, LOSS_REPORTED);
        }
    } else {
        c->has_gone_on = c->has_gone_on || !last_failure_is_question(sql);
        begin_stand_in(c);
    }
}

bool lost_transaction_before(struct conn *c, sqlite3_stmt *stmt, const char *sql)
{
    for (struct dfile *f = c->files; f != NULL; f = f->next) {
        f->refused = f->has_failed = false;
    }
    if (c->has_lost) {
        act_on_statement(c, sql);
    }
    c->in_transaction = is_in_transaction(c) ? stmt : NULL;
    return c->has_lost && !c->lib->api->stmt_readonly(stmt);
}

void lost_transaction_after(struct conn *c)
{
    if (!is_reported(c)) {
        end_stand_in(c);
        begin_stand_in(c);
        return;
    }
    end_stand_in_beside_write(c); /* after SQLITE_BUSY, a statement runs until it is reset */
    if (!is_in_transaction(c)) {
        set_loss(c, LOSS_NONE);
        c->rollback_due = true;
    }
}
