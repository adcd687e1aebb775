#include "ext/conn/lost_transaction.h"

#include <sqlite3ext.h>

#include "ext/util/target.h"

static void set_loss(struct conn *c, enum loss loss)
{
    c->has_lost = loss != LOSS_NONE;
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

static bool has_refused_a_write(const struct conn *c)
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

    /* If it is still open, it holds the program's changes, and must not be taken for the stand-in. */
    if (!is_in_transaction(c)) {
        set_loss(c, LOSS_NO_READS);
    }
}

bool lost_transaction_before(struct conn *c, sqlite3_stmt *stmt, const char *sql)
{
    set_loss(c, LOSS_NO_WRITES);
    if (is_rollback(sql)) {
        set_loss(c, LOSS_NONE);
        c->rollback_due = true; /* in case the stand-in could not be begun */
    } else if (begins_with(sql, "BEGIN")) {
        set_loss(c, LOSS_NONE);
        end_stand_in(c);
    } else if (is_commit(sql)) {
        end_stand_in(c);
        if (is_in_transaction(c)) {
            c->lib->api->interruptx(c->db);
        }
    }
    return c->has_lost && !c->lib->api->stmt_readonly(stmt);
}

void lost_transaction_after(struct conn *c)
{
    end_stand_in(c);
    if (has_refused_a_write(c) && !is_in_transaction(c)) {
        set_loss(c, LOSS_NONE);
        c->rollback_due = true;
    } else if (!is_in_transaction(c)) {
        conn_run(c, "BEGIN");
    }
}
