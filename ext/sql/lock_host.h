/* lock_host - the host process's side of the named locks in run_api.h, and what dust's tables show of them. */
#ifndef DUST_EXT_SQL_LOCK_HOST_H
#define DUST_EXT_SQL_LOCK_HOST_H

#include "ext/sql/call.h"

enum lock_call {
    LOCK_CALL_READ,     /* to change them? ▶ this member, the applied index, the election timeout, encoded table */
    LOCK_CALL_ROUND,    /* a token, is it a probe? ▶ as node_lock_round, but a renewal gives its age, or NULL */
    LOCK_CALL_PROGRESS, /* a token, a number ▶ as node_lock_progress */
    LOCK_CALLS
};

extern const struct callable lock_calls[LOCK_CALLS];

#define LOCKS_COLUMNS 8
#define LOCKS_SCHEMA                                                                                                   \
    "CREATE TABLE x(name TEXT, member INTEGER, address TEXT, is_self INTEGER, state TEXT, token INTEGER, since TEXT, " \
    "moving_to INTEGER)"

int lock_fill_table(struct hosted *h, const struct cell *args, struct rows *r, struct err *e);

/* Adds a row for each lock to dust_status. */
void lock_add_status(struct hosted *h, struct rows *r);

/* How many locks this member holds. */
unsigned lock_count_own(struct hosted *h);

#endif
