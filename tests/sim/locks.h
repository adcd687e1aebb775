/* locks - with --locks, clients take one named lock from each other at any moment, and write under its token.
 *
 * No client waits for a lease, so only the fence keeps a former holder out. The history checks each version: a write has
 * the token of the newest grant before it, and a grant has seen that one in the table. */
#ifndef DUST_SIM_LOCKS_H
#define DUST_SIM_LOCKS_H

#include <sqlite3.h>
#include <stdbool.h>

#include "tests/sim/history.h"

extern bool locks_are_used;

/* Takes the lock for this machine, if the cluster lets it. */
void locks_take(struct machine *m);

/* Before a write: the connection keeps its token, or takes the machine's newest, or none. */
void locks_choose_token(struct machine *m, sqlite3 *db, struct op *op, bool must_succeed);

/* After a write that failed with this code. */
void locks_check_refusal(sqlite3 *db, const struct op *op, int rc);

/* The transaction has become the next version of the history. */
void locks_committed(const struct op *op);

#endif
