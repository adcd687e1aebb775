/* tables - the virtual tables dust_members, dust_status, dust_metrics, dust_histograms and dust_log. */
#ifndef DUST_EXT_TABLES_H
#define DUST_EXT_TABLES_H

#include "ext/conn/conn.h"
#include "ext/member/registry.h"
#include "ext/util/rows.h"

/* Registers all of them on the connection. Returns a SQLite result code. */
int tables_register(struct conn *c);

/* Puts one cell into *out: the value that the connection's dust_status table has for `name`, or NULL if it has no such
 * row now. If `name` is NULL, the cell holds all rows as text. If `h` is NULL (for example, because the member has left
 * its cluster), only the rows about the connection itself exist. The caller frees *out with rows_free.
 *
 * It does not read the database, so it works even when the database cannot be read. */
int tables_status(struct conn *c, struct hosted *h, const char *name, struct rows *out, struct err *e);

#endif
