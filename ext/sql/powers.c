#include "ext/sql/powers.h"

#include <string.h>

#include "ext/conn/admin.h"
#include "ext/member/opener.h"
#include "vfs/util/text_match.h"

#define ASK_FOR_ADMIN "Run PRAGMA dust_admin = 1 on this connection first, or use the `dust` command"

enum { LOG_STATEMENTS = 8 }; /* a column of dust_log */

bool powers_only_informs(const char *function)
{
    static const char *const names[] = {"dust_version", "dust_id", "dust_role", "dust_leader", "dust_head",
        "dust_index", "dust_status", "dust_wait", "dust_failure", "dust connection"};

    return IS_AMONG(function, names);
}

int powers_check_function(struct conn *c, const char *function, struct err *e)
{
    /* The command opens no database read-only by choice, and `dust backup` is also for a user who may only read. */
    bool is_commands_backup = &dust_opener != NULL && strcmp(function, "dust_backup") == 0;

    if (powers_only_informs(function)) {
        return DUST_OK;
    }
    if ((admin_is_opened_read_only(c) && !is_commands_backup) || admin_is_query_only(c)) {
        return err_set(e, DUST_REFUSED,
            "%s() can change the cluster or write a file, but this connection is read-only. Use a connection that may "
            "write, or the `dust` command",
            function);
    }
    if (!c->is_admin && strcmp(function, "dust_outcome") != 0) {
        return err_set(e, DUST_MISUSE,
            "%s() can change the cluster or write a file, and the program has not asked for that. " ASK_FOR_ADMIN,
            function);
    }
    return DUST_OK;
}

int powers_check_table(const struct conn *c, const char *table, int column, struct err *e)
{
    static const char *const informing[] = {"dust_members", "dust_status", "dust_metrics", "dust_histograms",
        "dust_databases", "dust_archives", "dust_locks", "dust_health", "dust_programs", "dust_feeds", "dust_reports"};

    if (c->is_admin || IS_AMONG(table, informing)) {
        return DUST_OK;
    }
    if (strcmp(table, "dust_log") != 0) {
        return err_set(e, DUST_MISUSE, "%s can hold secrets of other programs. " ASK_FOR_ADMIN, table);
    }
    if (column == LOG_STATEMENTS) {
        return err_set(e, DUST_MISUSE, "dust_log.statements has the SQL of every database. " ASK_FOR_ADMIN);
    }
    return DUST_OK;
}
