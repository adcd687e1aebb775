/* undo_rows - reverses the changes to the rows of one table. */
#ifndef DUST_TOOLS_CHANGES_UNDO_UNDO_ROWS_H
#define DUST_TOOLS_CHANGES_UNDO_UNDO_ROWS_H

#include "tools/changes/undo/attempt.h"

/* For a table that is to be dropped, it only checks the rows. */
int undo_rows(struct attempt *a, const struct changed_table *t, struct err *e);

#endif
