/* script - prints a changeset as one transaction in SQL. */
#ifndef DUST_TOOLS_CHANGES_DIFF_SCRIPT_H
#define DUST_TOOLS_CHANGES_DIFF_SCRIPT_H

#include "tools/changes/diff/changeset.h"

/* To stdout. After a failure the script has no COMMIT. */
int script_print(struct changeset *c, struct err *e);

/* Statements that both a script and an undo use, as formats for sqlite3_mprintf. Each %w and %Q is the table. */
#define REBUILD_SQL "INSERT INTO \"%w\"(\"%w\") VALUES('rebuild')"

/* The same, with the table, the value and the table again. */
#define ADD_SEQUENCE_SQL                                                                                               \
    "INSERT INTO sqlite_sequence SELECT %Q, %lld WHERE NOT EXISTS (SELECT 1 FROM sqlite_sequence WHERE name = %Q)"

/* With the value, and then the table. */
#define RAISE_SEQUENCE_SQL "UPDATE sqlite_sequence SET seq = max(seq, %lld) WHERE name = %Q"

/* For a table of `to`: does an undo have to bring its row in sqlite_sequence back? It never lowers one. */
bool sequence_is_raised(const struct changeset *c, const struct db_object *o);

#endif
