/* program_trace - lets a program set a trace hook without taking dust's.
 *
 * A connection has only one trace callback, and SQLite has no function that returns the current one. So calls of
 * sqlite3_trace_v2 and sqlite3_trace are redirected to dust (vfs/util/rebind.h), which keeps the program's callback and
 * calls it from its own hook.
 *
 * Failure case: a SQLite that is linked statically is not reached. The program's hook then replaces dust's. */
#ifndef DUST_EXT_CONN_PROGRAM_TRACE_H
#define DUST_EXT_CONN_PROGRAM_TRACE_H

#include "ext/conn/conn.h"

/* Once for each copy of SQLite, by one thread at a time. */
void program_trace_start(struct sqlite_lib *lib);

/* Passes an event on to the program, if it has asked for it, and it is not about one of dust's own statements. */
void program_trace_call(struct conn *c, unsigned event, void *p, void *x);

/* Gives SQLite the program's own callback, or none, in place of dust's hook. */
void program_trace_restore(struct conn *c);

#endif
