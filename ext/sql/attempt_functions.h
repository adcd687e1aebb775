/* attempt_functions - the SQL functions on which a driver's transaction helper is built.
 *
 *   dust_reserve(ms)       queues for the write lock (vfs/file/reservation.h)
 *   dust_failure(message)  explains the error of the last statement (ext/conn/last_failure.h)
 *
 * The calling process answers both, and neither needs a leader. Each sets the function's result or its error. */
#ifndef DUST_EXT_SQL_ATTEMPT_FUNCTIONS_H
#define DUST_EXT_SQL_ATTEMPT_FUNCTIONS_H

#include "ext/conn/conn.h"

void attempt_reserve(struct conn *c, sqlite3_context *ctx, sqlite3_value *ms);
void attempt_failure(struct conn *c, sqlite3_context *ctx, sqlite3_value *message);

#endif
