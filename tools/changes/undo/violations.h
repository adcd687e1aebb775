/* violations - the rows that break a foreign key, in the tables that an undo can affect.
 *
 * A database whose application does not enforce foreign keys can have many. An undo is blamed only for those that are
 * neither in the live database nor in the version that it goes back to. */
#ifndef DUST_TOOLS_CHANGES_UNDO_VIOLATIONS_H
#define DUST_TOOLS_CHANGES_UNDO_VIOLATIONS_H

#include "tools/changes/undo/attempt.h"

enum violation_source { IN_OLD_VERSION, WITHOUT_UNDO, WITH_UNDO };

/* They are counted in a temporary database. *store is to be closed in any case. */
int violations_open(sqlite3 **store, struct err *e);

int violations_collect(
    sqlite3 *store, enum violation_source source, sqlite3 *db, const struct changeset *c, struct err *e);

/* Adds a conflict for each one that is new, as far as the sources so far tell. */
int violations_blame(sqlite3 *store, struct attempt *a, struct err *e);

#endif
