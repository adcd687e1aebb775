/* auto_mode - the statement hook's part of transactions=auto. See auto_mode.c. Used under the connection's mutex. */
#ifndef DUST_EXT_CONN_AUTO_MODE_H
#define DUST_EXT_CONN_AUTO_MODE_H

#include "ext/conn/conn.h"

/* Is the mode at work on this connection? If not, the functions below need not be called. */
static inline bool auto_mode_is_on(const struct conn *c)
{
    return c->files != NULL && (c->files->options.automatic || c->reads != NULL);
}

/* One of the program's statements begins. A query may set upgrade.locks_early. */
void auto_mode_statement(struct conn *c, sqlite3_stmt *stmt, const char *sql);

/* A statement begins inside another one. */
void auto_mode_nested(struct conn *c);

/* The hook has tried to take the write lock: before a query; before a write, for which it may also not have tried. */
void auto_mode_locked_early(struct conn *c);
void auto_mode_before_write(struct conn *c, const char *sql);

/* Any statement stands on a row; has ended. */
void auto_mode_row(struct conn *c, sqlite3_stmt *stmt);
void auto_mode_ended(struct conn *c, sqlite3_stmt *stmt);

/* The connection is going away. */
void auto_mode_free(struct conn *c);

#endif
