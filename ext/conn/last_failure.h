/* last_failure - tells a program why its last statement has failed, and whether it may repeat its transaction.
 *
 * SQLite lets a VFS give no message, so the program knows only a text such as "database is locked". It passes that text, because not
 * every driver has the code.
 *
 *   none ──dust records an error──▶ recent ──a statement begins, other than a ROLLBACK or this question──▶ none
 *
 * An *attempt* is one run of a transaction. It begins with dust_reserve.
 *
 * Invariants
 *   - An attempt may be repeated only if nothing of it has committed, or may still commit.
 *   - The outcome of the commit that is named here is that of the whole attempt, apart from temporary tables.
 *
 * Failure cases
 *   - The program has committed in the middle of the attempt, or the commit has failed on a connection with attached databases: a part
 *     may be stored. So the attempt is neither repeated nor named.
 *   - The program has taken the statement hook: an error stays recent until the next attempt, so an old cause may be given.
 *
 * Under the mutex of the connection. */
#ifndef DUST_EXT_CONN_LAST_FAILURE_H
#define DUST_EXT_CONN_LAST_FAILURE_H

#include "ext/conn/conn.h"

struct last_failure {
    const char *cause; /* belongs to the connection; NULL: dust knows of none */
    bool may_repeat;
    struct vid unknown; /* the commit to ask dust_outcome about, or none */
    uint64_t unknown_after;
};

void last_failure_begin_attempt(struct conn *c);

/* A statement of the program's begins. */
void last_failure_note_statement(struct conn *c, const char *sql);

/* Does this statement ask about the last failure? A driver's wrapper sends it, so it does not show that the program has gone on. */
bool last_failure_is_question(const char *sql);

/* `message` begins with the text of the error that the program has got. */
struct last_failure last_failure_judge(struct conn *c, const char *message);

#endif
