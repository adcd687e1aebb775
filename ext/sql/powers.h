/* powers - which of dust's functions and tables a connection may use.
 *
 * | What                                         | Needs                                       |
 * | A function or a table that only informs      | nothing                                     |
 * | dust_outcome, which may commit an empty      | a connection that may write                 |
 * |   transaction                                |                                             |
 * | Any other function                           | that, and dust_admin (ext/conn/admin.h)     |
 * | ATTACH of a URI with a member's options      | the same (ext/conn/admin.c)                 |
 * | Recorded SQL, and the programs' arguments    | dust_admin                                  |
 *
 * What is not listed needs the most, so a new function or table is safe from the start. */
#ifndef DUST_EXT_SQL_POWERS_H
#define DUST_EXT_SQL_POWERS_H

#include "ext/conn/conn.h"

#define POWERS_ALL_COLUMNS (-1)

bool powers_only_informs(const char *function);

/* Call it from within the SQL function, before that does anything. It fails if the connection may not call it. */
int powers_check_function(struct conn *c, const char *function, struct err *e);

/* Fails if the connection may not read this column. With POWERS_ALL_COLUMNS: if it may not scan the table. */
int powers_check_table(const struct conn *c, const char *table, int column, struct err *e);

#endif
