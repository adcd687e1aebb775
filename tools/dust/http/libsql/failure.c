#include "tools/dust/http/libsql/failure.h"

#include <sqlite3.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "vfs/util/sql_scan.h"

bool failure_invites_retry(const struct failure *f)
{
    return sql_word_is(f->code, strlen(f->code),
        CODE_UNAVAILABLE " " CODE_LIMIT " SQLITE_BUSY TRANSACTION_LOST TRANSACTION_TIMEOUT TRANSACTION_CLOSED");
}

bool failure_set(struct failure *f, const char *code, const char *format, ...)
{
    va_list ap;

    f->code = code;
    f->rc = SQLITE_ERROR;
    va_start(ap, format);
    vsnprintf(f->text, sizeof f->text, format, ap);
    va_end(ap);
    return false;
}

bool failure_of_sqlite(struct failure *f, int rc)
{
#define NAMED(code) [code] = #code
    static const char *const names[UINT8_MAX + 1] = {NAMED(SQLITE_ABORT), NAMED(SQLITE_BUSY), NAMED(SQLITE_LOCKED),
        NAMED(SQLITE_NOMEM), NAMED(SQLITE_READONLY), NAMED(SQLITE_INTERRUPT), NAMED(SQLITE_IOERR),
        NAMED(SQLITE_CORRUPT), NAMED(SQLITE_FULL), NAMED(SQLITE_CANTOPEN), NAMED(SQLITE_TOOBIG),
        NAMED(SQLITE_CONSTRAINT), NAMED(SQLITE_MISMATCH), NAMED(SQLITE_AUTH), [SQLITE_RANGE] = "ARGS_INVALID"};
#undef NAMED

    f->code = names[rc & 0xff] != NULL ? names[rc & 0xff] : "SQLITE_ERROR";
    f->rc = rc;
    return false;
}

bool failure_of_loss(struct failure *f, enum loss loss)
{
    switch (loss) {
    case LOSS_ABORTED:
        return failure_set(f, "SQLITE_BUSY",
            "the transaction was rolled back, because of another writer or a change of leader. Run it again");
    case LOSS_TIMEOUT:
        return failure_set(f, "TRANSACTION_TIMEOUT",
            "the transaction was rolled back, because its client was silent for too long (5 s while another writer "
            "waits, or else 60 s), or it has kept another writer waiting for 20 s. Run it again without pauses, or as "
            "one batch");
    case LOSS_MEMBER:
        return failure_set(f, "TRANSACTION_LOST",
            "the member that had the transaction is lost, so nothing of it was committed. Run it again");
    case LOSS_UNKNOWN:
        return failure_set(f, CODE_OUTCOME_UNKNOWN,
            "a member or the majority was lost during the commit, so it is not known whether it took effect. Check "
            "the data before you run it again");
    default:
        return failure_set(
            f, "TRANSACTION_CLOSED", "an earlier error has ended the transaction. Send ROLLBACK, and begin again");
    }
}
