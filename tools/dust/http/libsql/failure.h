/* failure - the errors that libSQL's clients get. docs/libsql.md says what a client should do about each code. */
#ifndef DUST_TOOLS_HTTP_LIBSQL_FAILURE_H
#define DUST_TOOLS_HTTP_LIBSQL_FAILURE_H

#include "tools/dust/http/core/module.h"

#define CODE_UNAVAILABLE "UNAVAILABLE"
#define CODE_OUTCOME_UNKNOWN "OUTCOME_UNKNOWN"
#define CODE_BATON_REUSED "BATON_REUSED"
#define CODE_LIMIT "LIMIT_EXCEEDED"
#define CODE_UNSUPPORTED "UNSUPPORTED"

struct failure {
    const char *code; /* a constant; NULL if nothing has failed */
    int rc;           /* SQLite's extended code, or SQLITE_ERROR for an error that is not SQLite's */
    char text[HTTP_ERROR_MAX];
};

/* Why a stream has lost the transaction that its client has begun. */
enum loss { LOSS_NONE, LOSS_ROLLED_BACK, LOSS_ABORTED, LOSS_TIMEOUT, LOSS_MEMBER, LOSS_UNKNOWN };

/* Does its code tell the client to run the same again? */
bool failure_invites_retry(const struct failure *f);

/* All return false. */

bool failure_set(struct failure *f, const char *code, const char *format, ...) __attribute__((format(printf, 3, 4)));

/* For an error of SQLite, whose text is in f->text already. */
bool failure_of_sqlite(struct failure *f, int rc);

bool failure_of_loss(struct failure *f, enum loss loss);

#endif
