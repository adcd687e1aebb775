/* admin - whether a connection has dust's powers (ext/sql/powers.h).
 *
 * A program that `dust run` has put dust into may pass SQL from strangers to SQLite, and knows of no reason to block
 * dust's functions. So its connections begin without the powers. Those of a program that has loaded dust itself begin
 * with them.
 *
 *   without ──PRAGMA dust_admin = 1 runs, or the program loads dust──▶ with
 *   with ──PRAGMA dust_admin = 0──▶ without
 *
 * Invariant: only a statement that runs can grant. SQLite tells a VFS of a PRAGMA when it compiles it, which it also does
 * for EXPLAIN, and for a program that only checks a query. So the statement hook grants, and the VFS only answers.
 *
 * All but admin_note_load are used under the connection's mutex. */
#ifndef DUST_EXT_CONN_ADMIN_H
#define DUST_EXT_CONN_ADMIN_H

#include "ext/conn/conn.h"

/* One of libdust's entry points has been called, by the program or by a library of `dust run`. Any thread. */
void admin_note_load(void);

/* dust is being set up on this connection. */
void admin_set_up(struct conn *c);

/* From the statement hook: one of the program's statements begins. */
void admin_statement(struct conn *c, sqlite3_stmt *stmt, const char *sql);

/* The two ways in which a connection can be read-only. */
bool admin_is_opened_read_only(struct conn *c);
bool admin_is_query_only(struct conn *c);

/* host.is_admin and host.end_admin. */
bool admin_is_on(sqlite3 *db);
void admin_end(sqlite3 *db);

#endif
