/* violations - the rows that break a foreign key, in the tables that an undo can affect.
 *
 * A database whose application does not enforce foreign keys can have many. An undo is blamed only for those that are
 * neither in the live database nor in the version that it goes back to. */
#ifndef DUST_TOOLS_CHANGES_UNDO_VIOLATIONS_H
#define DUST_TOOLS_CHANGES_UNDO_VIOLATIONS_H

#include "tools/dust/changes/undo/attempt.h"

/* Finds those of the version that the undo goes back to, and gives a query for them. It is to be finalized in any
 * case. */
int violations_of_old_version(const struct changeset *c, sqlite3_stmt **out, struct err *e);

struct violations {
    struct attempt *attempt;
    const struct db_objects *now; /* as they will be after the undo */
    bool *is_checked;             /* for each of them. NULL: none is */
};

/* Before the undo writes anything, and when it has written everything. The second adds a conflict for each new one. */
void violations_before(struct violations *v, struct attempt *a, const struct db_objects *now);
void violations_after(const struct violations *v);

#endif
